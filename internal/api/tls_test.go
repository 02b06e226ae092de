package api

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/api/httpconn"
)

// selfSignedCert makes a certificate for the host "node".
var selfSignedCert = sync.OnceValue(func() tls.Certificate {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		panic(err)
	}
	// The certificate must also be valid in a synctest bubble, whose clock begins in 2000.
	template := &x509.Certificate{DNSNames: []string{"node"}, NotBefore: time.Unix(0, 0), NotAfter: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC), IsCA: true, BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		panic(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		panic(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}
})

func withTLS(c Config) Config {
	c.TLS = &tls.Config{Certificates: []tls.Certificate{selfSignedCert()}, NextProtos: []string{"h2", "http/1.1"}}
	return c
}

func clientTLS(protocols ...string) *tls.Config {
	cas := x509.NewCertPool()
	cas.AddCert(selfSignedCert().Leaf)
	return &tls.Config{RootCAs: cas, ServerName: "node", NextProtos: protocols}
}

// newHTTPSClient returns an HTTPS client that uses only HTTP/2 if useHTTP2 is set, and only HTTP/1.1 otherwise. A nil
// dial function selects the default dialer.
func newHTTPSClient(t *testing.T, useHTTP2 bool, dial func(context.Context, string, string) (net.Conn, error)) *http.Client {
	transport := &http.Transport{TLSClientConfig: clientTLS(), DialContext: dial, DisableCompression: true, Protocols: new(http.Protocols)}
	transport.Protocols.SetHTTP1(!useHTTP2)
	transport.Protocols.SetHTTP2(useHTTP2)
	t.Cleanup(transport.CloseIdleConnections)
	return &http.Client{Transport: transport}
}

// roundTrip sends one request, and returns the response and its body.
func roundTrip(t *testing.T, c *http.Client, method, url string, body io.Reader) (*http.Response, string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, body)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.Do(r)
	if err != nil {
		t.Fatalf("%s %s: %v", method, url, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Errorf("%s %s: %v", method, url, err)
	}
	return resp, string(text)
}

func TestTLSServesBothVersionsOfHTTP(t *testing.T) {
	value := strings.Repeat("0123456789abcdef", 1<<18) // 4 MiB
	for _, useHTTP2 := range []bool{false, true} {
		t.Run(fmt.Sprintf("HTTP/2 %v", useHTTP2), func(t *testing.T) {
			events := new(eventRecorder)
			address := startServer(t, withTLS(testConfig(&memKeys{}, events)))
			c := newHTTPSClient(t, useHTTP2, nil)
			url := "https://" + address + "/k"
			resp, text := roundTrip(t, c, "PUT", url, strings.NewReader(value))
			if resp.StatusCode != 201 || resp.TLS == nil || (resp.ProtoMajor == 2) != useHTTP2 || resp.Header.Get("Traceresponse") != testTraceparent {
				t.Errorf("PUT = %v %v %s", resp.Proto, resp.Header, text)
			}
			if resp, text = roundTrip(t, c, "GET", url, nil); resp.StatusCode != 200 || text != value || resp.ContentLength != int64(len(value)) {
				t.Errorf("GET = %d with %d bytes", resp.StatusCode, len(text))
			}
			if resp, text = roundTrip(t, c, "GET", "https://"+address+"/", nil); resp.StatusCode != 400 || !strings.Contains(text, testTraceID) {
				t.Errorf("GET without a key = %d %s", resp.StatusCode, text)
			}
		})
	}
}

func TestTLSKeepsOldVersionsAndPlainTextOut(t *testing.T) {
	refused := make(chan error, 10)
	c := withTLS(testConfig(&memKeys{}, new(eventRecorder)))
	c.Events.TLSHandshakeFailed = func(_ net.Addr, err error) { refused <- err }
	address := startServer(t, c)
	old := clientTLS()
	old.MinVersion, old.MaxVersion = tls.VersionTLS10, tls.VersionTLS11
	if _, err := tls.Dial("tcp", address, old); err == nil {
		t.Error("TLS 1.1 was accepted, want a handshake error")
	}
	if err := <-refused; !strings.Contains(err.Error(), "version") {
		t.Errorf("refusal reason %v, want one about the TLS version", err)
	}
	r := doRequest(t, address, "GET", "/k", nil, "")
	if r.StatusCode != 400 {
		t.Errorf("plain-text request = %d, want 400", r.StatusCode)
	}
	expectErrorBody(t, r, "https://")

	c.PlainText = true
	address = startServer(t, c)
	if r := doRequest(t, address, "PUT", "/k", nil, "v"); r.StatusCode != 201 {
		t.Errorf("plain-text request with PlainText set = %d %s, want 201", r.StatusCode, r.body)
	}
	if resp, text := roundTrip(t, newHTTPSClient(t, true, nil), "GET", "https://"+address+"/k", nil); text != "v" {
		t.Errorf("TLS on the same port = %d %s", resp.StatusCode, text)
	}
}

func TestMalformedRequestOverTLSIsReported(t *testing.T) {
	events := new(eventRecorder)
	address := startServer(t, withTLS(testConfig(&memKeys{}, events)))
	c, err := tls.Dial("tcp", address, clientTLS())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	fmt.Fprint(c, "GET /%zz HTTP/1.1\r\nHost: x\r\n\r\n")
	r := readResponse(t, bufio.NewReader(c), "GET")
	if r.StatusCode != 400 || events.waitFinished(t, 1).Route != RouteMalformed {
		t.Errorf("got %d %q, want a 400 that is reported as malformed", r.StatusCode, r.body)
	}
	if _, err := c.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the connection ended with %v, want io.EOF from a clean TLS shutdown", err)
	}
}

// dialTLS connects to a server in a synctest bubble, with TLS and HTTP/1.1.
func (p *pipeListener) dialTLS(t *testing.T) net.Conn {
	c := tls.Client(p.dial(), clientTLS())
	if err := c.Handshake(); err != nil {
		t.Fatal(err)
	}
	return c
}

func (p *pipeListener) http2Client(t *testing.T) *http.Client {
	return newHTTPSClient(t, true, func(context.Context, string, string) (net.Conn, error) { return p.dial(), nil })
}

func TestSilentHandshakeIsCutOff(t *testing.T) {
	inBubble(t, withTLS(testConfig(&memKeys{}, nil)), func(t *testing.T, p *pipeListener) {
		silent, halfway, began := p.dial(), p.dial(), time.Now()
		p.clients.Go(func() { fmt.Fprint(halfway, "\x16\x03\x01") })
		expectClosedBetween(t, silent, began, DefaultHeaderTimeout, DefaultHeaderTimeout)
		expectClosedBetween(t, halfway, began, DefaultHeaderTimeout, DefaultHeaderTimeout)
		secured := p.dialTLS(t)
		expectClosedBetween(t, secured, time.Now(), DefaultIdleTimeout, DefaultIdleTimeout)
	})
}

func TestHandshakesEndWithTheServer(t *testing.T) {
	inBubble(t, withTLS(testConfig(&memKeys{}, nil)), func(_ *testing.T, p *pipeListener) {
		p.dial()
		halfway := p.dial()
		fmt.Fprint(halfway, "\x16\x03")
	})
}

// slowBody is a request body that pauses before each piece.
type slowBody struct {
	chunks []string
	pause  time.Duration
}

func (s *slowBody) Read(b []byte) (int, error) {
	if len(s.chunks) == 0 {
		return 0, io.EOF
	}
	<-time.After(s.pause)
	n := copy(b, s.chunks[0])
	if s.chunks[0] = s.chunks[0][n:]; s.chunks[0] == "" {
		s.chunks = s.chunks[1:]
	}
	return n, nil
}

func TestSlowUploadOverTLS(t *testing.T) {
	for _, useHTTP2 := range []bool{false, true} {
		for _, tc := range []struct {
			name   string
			pause  time.Duration
			status int
		}{
			{"a pause within the timeout", stallTimeout - time.Second, 201},
			{"a pause beyond the timeout", stallTimeout + time.Minute, 408},
		} {
			t.Run(fmt.Sprintf("%s, HTTP/2 %v", tc.name, useHTTP2), func(t *testing.T) {
				events := new(eventRecorder)
				inBubble(t, withTLS(testConfig(&memKeys{}, events)), func(t *testing.T, p *pipeListener) {
					c := newHTTPSClient(t, useHTTP2, func(context.Context, string, string) (net.Conn, error) { return p.dial(), nil })
					resp, text := roundTrip(t, c, "PUT", "https://node/k", &slowBody{[]string{"he", "llo"}, tc.pause})
					if resp.StatusCode != tc.status {
						t.Errorf("PUT = %d %s", resp.StatusCode, text)
					}
					if tc.status == 408 && (len(events.rejected) != 1 || events.rejected[0] != ReasonSlow || !strings.Contains(text, "no data was transferred for 10m0s")) {
						t.Errorf("rejection reasons %v, body %s; want ReasonSlow and a message about the stall", events.rejected, text)
					}
					c.CloseIdleConnections()
					<-time.After(stallTimeout)
				})
			})
		}
	}
}

func TestSlowReaderOverTLS(t *testing.T) {
	keys := &memKeys{}
	value := strings.Repeat("x", 20*chunkBytes)
	callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", "/k", nil, strings.NewReader(value))
	for _, useHTTP2 := range []bool{false, true} {
		for _, tc := range []struct {
			name  string
			pause time.Duration
			whole bool
		}{
			{"a pause within the timeout", stallTimeout - httpconn.StalledAfter, true},
			{"a pause beyond the timeout", 2 * stallTimeout, false},
		} {
			t.Run(fmt.Sprintf("%s, HTTP/2 %v", tc.name, useHTTP2), func(t *testing.T) {
				events := new(eventRecorder)
				inBubble(t, withTLS(testConfig(keys, events)), func(t *testing.T, p *pipeListener) {
					c := p.http2Client(t)
					if !useHTTP2 {
						c = newHTTPSClient(t, false, func(context.Context, string, string) (net.Conn, error) { return p.dial(), nil })
					}
					// Go's client reads ahead by 4 MiB over HTTP/2, unless its receive buffer is limited.
					c.Transport.(*http.Transport).HTTP2 = &http.HTTP2Config{MaxReceiveBufferPerStream: 64 << 10}
					resp, err := c.Get("https://node/k")
					if err != nil {
						t.Fatal(err)
					}
					<-time.After(tc.pause)
					got, err := io.ReadAll(resp.Body)
					resp.Body.Close()
					if whole := err == nil && bytes.Equal(got, []byte(value)); whole != tc.whole {
						t.Errorf("received %d of %d bytes, error %v; want the whole value: %v", len(got), len(value), err, tc.whole)
					}
					if s := events.waitFinished(t, 1); tc.whole != (s.Status == 200) || !tc.whole && s.Status != 408 {
						t.Errorf("request summary %+v, want status 200 for a complete download and 408 otherwise", s)
					}
					c.CloseIdleConnections()
					<-time.After(stallTimeout)
				})
			})
		}
	}
}

func TestStalledStreamsDoNotBlockOthers(t *testing.T) {
	keys := &memKeys{}
	c := withTLS(testConfig(keys, new(eventRecorder)))
	c.Limits.InFlight, c.Limits.Stalled = 2, 2
	inBubble(t, c, func(t *testing.T, p *pipeListener) {
		h2Client := p.http2Client(t)
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() {
				roundTrip(t, h2Client, "PUT", "https://node/slow", &slowBody{[]string{"he", "llo"}, time.Minute})
			})
		}
		<-time.After(httpconn.StalledAfter + time.Second)
		began := time.Now()
		if resp, _ := roundTrip(t, h2Client, "GET", "https://node/other", nil); resp.StatusCode != 404 || time.Since(began) > time.Second {
			t.Errorf("GET while other streams are stalled = %d after %v, want 404 within a second", resp.StatusCode, time.Since(began))
		}
		if resp, text := roundTrip(t, h2Client, "PUT", "https://node/crowded", &slowBody{[]string{"he", "llo"}, time.Minute}); resp.StatusCode != 408 || !strings.Contains(text, "too many other clients") {
			t.Errorf("stalled upload over the limit = %d %s, want 408", resp.StatusCode, text)
		}
		wg.Wait()
		h2Client.CloseIdleConnections()
		<-time.After(stallTimeout)
	})
}

func TestShortStallTimeoutHoldsForStreams(t *testing.T) {
	c := withTLS(testConfig(&memKeys{}, new(eventRecorder)))
	c.Limits.StallTimeout = 2 * time.Second
	inBubble(t, c, func(t *testing.T, p *pipeListener) {
		h2Client := p.http2Client(t)
		if resp, text := roundTrip(t, h2Client, "PUT", "https://node/slow", &slowBody{[]string{"he", "llo"}, 5 * time.Second}); resp.StatusCode != 408 {
			t.Errorf("a client that stalls for 5 s got %d %s, want 408", resp.StatusCode, text)
		}
		h2Client.CloseIdleConnections()
		<-time.After(stallTimeout)
	})
}

func TestShutdownOverTLSLetsRequestsFinish(t *testing.T) {
	for _, useHTTP2 := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			entered, release := make(chan bool), make(chan bool)
			p := newPipeListener()
			ctx, cancel := context.WithCancel(t.Context())
			served := make(chan error, 1)
			server := newTestServer(t, withTLS(testConfig(&memKeys{beforeRead: func(ctx context.Context) error {
				close(entered)
				<-release
				return ctx.Err()
			}}, nil)))
			go func() { served <- server.Serve(ctx, p) }()
			c := newHTTPSClient(t, useHTTP2, func(context.Context, string, string) (net.Conn, error) { return p.dial(), nil })
			go func() {
				<-entered
				cancel()
				<-time.After(stopTimeout / 2)
				close(release)
			}()
			if resp, text := roundTrip(t, c, "GET", "https://node/k", nil); resp.StatusCode != 404 {
				t.Errorf("the request in progress during shutdown = %d %s, want 404", resp.StatusCode, text)
			}
			if err := <-served; err != nil {
				t.Errorf("Serve: %v", err)
			}
			c.CloseIdleConnections()
		})
	}
}
