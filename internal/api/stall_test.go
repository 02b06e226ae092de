package api

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/api/httpconn"
)

// expectClosedBetween checks that the server closes the connection. The time from startTime to the close must be
// between atLeast and atMost.
func expectClosedBetween(t *testing.T, c net.Conn, startTime time.Time, atLeast, atMost time.Duration) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(time.Hour))
	if _, err := io.Copy(io.Discard, c); err != nil {
		t.Errorf("the connection is still open: %v", err)
	}
	if d := time.Since(startTime); d < atLeast || d > atMost {
		t.Errorf("the connection lasted %v, want %v to %v", d, atLeast, atMost)
	}
	c.Close()
}

// writeSlowly writes text, one byte per period. It stops early if a write fails.
func writeSlowly(c net.Conn, text string, period time.Duration) {
	for i := range len(text) {
		if _, err := io.WriteString(c, text[i:i+1]); err != nil {
			return
		}
		<-time.After(period)
	}
}

func TestEndlessHeadersAreCutOff(t *testing.T) {
	inBubble(t, testConfig(&memKeys{}, nil), func(t *testing.T, p *pipeListener) {
		began := time.Now()
		silent, slow := p.dial(), p.dial()
		p.clients.Go(func() { writeSlowly(slow, "GET /k HTTP/1.1\r\nX: "+strings.Repeat("x", 1000), time.Second) })
		expectClosedBetween(t, slow, began, DefaultHeaderTimeout, DefaultHeaderTimeout+2*time.Second)
		expectClosedBetween(t, silent, began, DefaultIdleTimeout, DefaultIdleTimeout)
	})
}

func TestIdleConnectionsAreClosed(t *testing.T) {
	inBubble(t, testConfig(&memKeys{}, nil), func(t *testing.T, p *pipeListener) {
		c := p.dial()
		fmt.Fprint(c, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		if r := readResponse(t, bufio.NewReader(c), "GET"); r.StatusCode != 404 {
			t.Errorf("GET = %d", r.StatusCode)
		}
		expectClosedBetween(t, c, time.Now(), DefaultIdleTimeout, DefaultIdleTimeout)
	})
}

func TestStalledUploadIsRefused(t *testing.T) {
	const length = 4 * chunkBytes
	for _, tc := range []struct {
		name      string
		sentBytes int // body bytes sent before the client stalls
	}{
		{"before the first byte", 0},
		{"in the middle", 2*chunkBytes + 1},
		{"before the last byte", length - 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys, events := &memKeys{}, new(eventRecorder)
			inBubble(t, testConfig(keys, events), func(t *testing.T, p *pipeListener) {
				c := p.dial()
				began := time.Now()
				p.clients.Go(func() {
					fmt.Fprintf(c, "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n%s", length, strings.Repeat("x", tc.sentBytes))
				})
				reader := bufio.NewReader(c)
				r := readResponse(t, reader, "PUT")
				if r.StatusCode != 408 || !r.Close {
					t.Errorf("PUT = %d %s", r.StatusCode, r.body)
				}
				expectErrorBody(t, r, "no data was transferred for 10m0s (-stall-timeout); nothing was stored")
				if d := time.Since(began); d < stallTimeout || d > stallTimeout+time.Second {
					t.Errorf("the upload was refused after %v, want %v", d, stallTimeout)
				}
				expectClosedBetween(t, c, began, stallTimeout, stallTimeout+time.Second)
				if s := events.waitFinished(t, 1); s.Status != 408 || len(events.failed) != 1 || events.rejected[0] != ReasonSlow {
					t.Errorf("request summary %+v, failures %v, rejection reasons %v; want 408, one failure and ReasonSlow", s, events.failed, events.rejected)
				}
				if _, exists := keys.get("k"); exists {
					t.Error("the incomplete upload was stored")
				}
			})
		})
	}
}

// Uploads can be slow for good reasons: a slow link, a database dump waiting for a lock, or a busy producer in a pipe.
func TestSlowOrPausingUploadIsAccepted(t *testing.T) {
	const pause = stallTimeout - time.Second
	for _, tc := range []struct {
		name   string
		header string
		body   []string
		pause  time.Duration // before each piece
	}{
		{"before its first byte", "Content-Length: 5\r\n", []string{"hello"}, pause},
		{"in the middle", "Content-Length: 5\r\n", []string{"he", "llo"}, pause},
		{"in the middle of a long body", fmt.Sprintf("Content-Length: %d\r\n", 3*chunkBytes), []string{strings.Repeat("x", chunkBytes+1), strings.Repeat("x", 2*chunkBytes-1)}, pause},
		{"one byte at a time", "Content-Length: 1000\r\n", strings.Split(strings.Repeat("x", 1000), ""), 20 * time.Second},
		{"in the middle of its chunks", "Transfer-Encoding: chunked\r\n", []string{"5\r\nhel", "lo\r", "\n0\r\n", "\r\n"}, pause},
		{"after 100 Continue", "Content-Length: 5\r\nExpect: 100-continue\r\n", []string{"hello"}, pause},
	} {
		t.Run(tc.name, func(t *testing.T) {
			keys := &memKeys{}
			inBubble(t, testConfig(keys, nil), func(t *testing.T, p *pipeListener) {
				c := p.dial()
				fmt.Fprintf(c, "PUT /k HTTP/1.1\r\nHost: x\r\n%s\r\n", tc.header)
				p.clients.Go(func() {
					for _, piece := range tc.body {
						<-time.After(tc.pause)
						fmt.Fprint(c, piece)
					}
				})
				reader := bufio.NewReader(c)
				r := readResponse(t, reader, "PUT")
				if r.StatusCode == 100 {
					r = readResponse(t, reader, "PUT")
				}
				if r.StatusCode != 201 {
					t.Errorf("PUT = %d %s", r.StatusCode, r.body)
				}
				fmt.Fprint(c, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
				if r := readResponse(t, reader, "GET"); r.StatusCode != 200 {
					t.Errorf("GET on the same connection = %d", r.StatusCode)
				}
				c.Close()
			})
		})
	}
}

// Stalled clients must not block short requests or use up all slots for long transfers. The server tolerates only a
// limited number of stalled clients.
func TestStalledClientsDoNotBlockOthers(t *testing.T) {
	keys, events := &memKeys{}, new(eventRecorder)
	c := testConfig(keys, events)
	c.Limits.InFlight, c.Limits.Transfers, c.Limits.Stalled = 2, 3, 2
	callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", "/long", nil, strings.NewReader(strings.Repeat("x", 10*chunkBytes)))
	inBubble(t, c, func(t *testing.T, p *pipeListener) {
		short, long := p.dial(), p.dial()
		fmt.Fprint(short, "PUT /short HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhe")
		fmt.Fprint(long, "GET /long HTTP/1.1\r\nHost: x\r\n\r\n")
		<-time.After(httpconn.StalledAfter + time.Second)
		overLimit, began := p.dial(), time.Now()
		fmt.Fprint(overLimit, "PUT /crowded HTTP/1.1\r\nHost: x\r\nContent-Length: 5\r\n\r\nhe")
		for range 2 {
			other := p.dial()
			fmt.Fprint(other, "GET /other HTTP/1.1\r\nHost: x\r\n\r\n")
			if r := readResponse(t, bufio.NewReader(other), "GET"); r.StatusCode != 404 {
				t.Errorf("GET while other clients are stalled = %d %s, want 404", r.StatusCode, r.body)
			}
			other.Close()
		}
		r := readResponse(t, bufio.NewReader(overLimit), "PUT")
		if took := time.Since(began); r.StatusCode != 408 || took > httpconn.StalledAfter+time.Second {
			t.Errorf("stalled upload over the limit = %d after %v, want 408 after httpconn.StalledAfter", r.StatusCode, took)
		}
		expectErrorBody(t, r, "too many other clients are stalled as well; nothing was stored")
		overLimit.Close()
		fmt.Fprint(short, "llo")
		if r := readResponse(t, bufio.NewReader(short), "PUT"); r.StatusCode != 201 {
			t.Errorf("the resumed upload = %d %s, want 201", r.StatusCode, r.body)
		}
		if r := readResponse(t, bufio.NewReader(long), "GET"); len(r.body) != 10*chunkBytes {
			t.Errorf("the resumed download has %d bytes, want the whole value", len(r.body))
		}
		short.Close()
		long.Close()
	})
}

func TestSlowStoreDoesNotCountAsStalledClient(t *testing.T) {
	keys := &memKeys{beforeWrite: func(context.Context) error {
		<-time.After(2 * stallTimeout)
		return nil
	}}
	inBubble(t, testConfig(keys, nil), func(t *testing.T, p *pipeListener) {
		c := p.dial()
		fmt.Fprint(c, "PUT /k HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\nv")
		if r := readResponse(t, bufio.NewReader(c), "PUT"); r.StatusCode != 201 {
			t.Errorf("PUT = %d %s", r.StatusCode, r.body)
		}
		c.Close()
	})
}

func TestRefusedBodyIsNotAwaitedForLong(t *testing.T) {
	for _, request := range []string{
		"PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n",
		"GET /k HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n",
		"PUT / HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n",
		"PUT /k HTTP/1.1\r\nHost: x\r\nExpect: a miracle\r\nContent-Length: 1000\r\n\r\n",
		"PUT /%zz HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n",
	} {
		inBubble(t, testConfig(&memKeys{}, nil), func(t *testing.T, p *pipeListener) {
			c := p.dial()
			began := time.Now()
			fmt.Fprint(c, request)
			expectClosedBetween(t, c, began, 0, bodyDrainTimeout+time.Second)
		})
	}
}

func TestClientThatStopsReadingIsCutOff(t *testing.T) {
	keys, events := &memKeys{}, new(eventRecorder)
	callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", "/k", nil, strings.NewReader(strings.Repeat("x", 10*chunkBytes)))
	inBubble(t, testConfig(keys, events), func(t *testing.T, p *pipeListener) {
		c := p.dial()
		began := time.Now()
		fmt.Fprint(c, "GET /k HTTP/1.1\r\nHost: x\r\n\r\n")
		// The client reads two chunks, and then stops reading.
		if _, err := io.ReadFull(c, make([]byte, 2*chunkBytes)); err != nil {
			t.Fatal(err)
		}
		<-time.After(stallTimeout + httpconn.StalledAfter + time.Second) // the server checks for progress once every httpconn.StalledAfter
		expectClosedBetween(t, c, began, stallTimeout, stallTimeout+httpconn.StalledAfter+time.Second)
		if s := events.waitFinished(t, 1); s.Status != 408 || len(events.failed) != 1 || events.rejected[0] != ReasonSlow {
			t.Errorf("request summary %+v, failures %v, rejection reasons %v; want 408, one failure and ReasonSlow", s, events.failed, events.rejected)
		}
	})
}

func TestSlowOrPausingReaderIsServed(t *testing.T) {
	keys := &memKeys{}
	value := strings.Repeat("x", 10*chunkBytes)
	callHandler(newTestServer(t, testConfig(keys, nil)), "PUT", "/k", nil, strings.NewReader(value))
	for _, tc := range []struct {
		name, method, header string
		readSize, want       int
		pause                time.Duration // before each read
	}{
		{"pauses", "GET", "", chunkBytes, len(value), stallTimeout - time.Second},
		{"reads in small pieces", "GET", "", 500, len(value), 9 * time.Second},
		{"pauses in a range", "GET", "Range: bytes=100-\r\n", chunkBytes, len(value) - 100, stallTimeout - time.Second},
		{"pauses in the headers", "GET", "", 10, 0, stallTimeout / 20},
		{"asks for the headers only", "HEAD", "", 10, 0, stallTimeout / 20},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inBubble(t, testConfig(keys, nil), func(t *testing.T, p *pipeListener) {
				c := p.dial()
				fmt.Fprintf(c, "%s /k HTTP/1.1\r\nHost: x\r\n%sConnection: close\r\n\r\n", tc.method, tc.header)
				reader := bufio.NewReaderSize(&slowReader{c, tc.pause}, tc.readSize)
				r, err := http.ReadResponse(reader, &http.Request{Method: tc.method})
				if err != nil {
					t.Fatal(err)
				}
				if tc.want > 0 {
					if n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{r.Body}, make([]byte, tc.readSize)); n != int64(tc.want) || err != nil {
						t.Errorf("received %d bytes of %d: %v", n, tc.want, err)
					}
				}
				c.Close()
			})
		})
	}
}

// slowReader is a reader that waits before each Read.
type slowReader struct {
	io.Reader
	pause time.Duration
}

func (r *slowReader) Read(b []byte) (int, error) {
	<-time.After(r.pause)
	return r.Reader.Read(b)
}
