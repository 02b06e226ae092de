package security

import (
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestNodesChangeToTLSOneByOne connects nodes in each stage of a rolling migration to TLS. A node speaks only plain
// text at first, then both plain text and TLS, and finally only TLS.
func TestNodesChangeToTLSOneByOne(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1)
	refused := make(chan error, 10)
	network := func(plainText bool) *Network {
		return NewNetwork(mustOpen(t, filepath.Join(folder, "node_1")), plainText, func(_ string, err error) { refused <- err })
	}
	stages := map[string]*Network{"plain text": nil, "both": network(true), "TLS": network(false)}
	for _, tc := range []struct {
		from, to, refusal string
	}{
		{"plain text", "plain text", ""},
		{"plain text", "both", ""},
		{"both", "plain text", ""},
		{"both", "both", ""},
		{"both", "TLS", ""},
		{"TLS", "both", ""},
		{"TLS", "TLS", ""},
		{"plain text", "TLS", "the other side speaks plain text"},
	} {
		t.Run(tc.from+" to "+tc.to, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := stages[tc.to].Listen(l)
			defer server.Close()
			go echo(server)
			c, err := stages[tc.from].Dial(t.Context(), l.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			_ = c.SetDeadline(time.Now().Add(10 * time.Second))
			got := make([]byte, 5)
			_, err = io.WriteString(c, "hello")
			if err == nil {
				_, err = io.ReadFull(c, got)
			}
			if (err == nil) != (tc.refusal == "") || err == nil && string(got) != "hello" {
				t.Errorf("echo returned %q, %v; want hello, or an error if a refusal is expected", got, err)
			}
			if tc.refusal != "" {
				if err := <-refused; !strings.Contains(err.Error(), tc.refusal) {
					t.Errorf("refusal reason %v, want %q", err, tc.refusal)
				}
			}
		})
	}
}

// echo sends back the first five bytes of each connection, if they start with a lower-case letter. It therefore hangs
// up on a TLS handshake, as a plain-text node does.
func echo(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			word := make([]byte, 5)
			if _, err := io.ReadFull(c, word); err == nil && word[0] >= 'a' {
				_, _ = c.Write(word)
			}
		}()
	}
}

func TestNodesNeedTheCertificateOfANode(t *testing.T) {
	folder := t.TempDir()
	mustIssue(t, folder, node1, Holder{"alice", nil})
	refused := make(chan error, 10)
	node := NewNetwork(mustOpen(t, filepath.Join(folder, "node_1")), false, func(_ string, err error) { refused <- err })
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := node.Listen(l)
	defer server.Close()
	go echo(server)
	c, err := NewNetwork(mustOpen(t, filepath.Join(folder, "alice")), false, nil).Dial(t.Context(), l.Addr().String())
	if err == nil { // in TLS 1.3, the client sees a refusal only when it reads
		_, err = c.Read(make([]byte, 1))
		c.Close()
	}
	if err == nil {
		t.Error("a client's certificate was accepted; want only node certificates accepted")
	}
	if err := <-refused; !strings.Contains(err.Error(), `the certificate of "alice"`) {
		t.Errorf("refusal reason %v, want it to name alice's certificate", err)
	}
}
