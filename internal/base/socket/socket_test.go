package socket

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/nettest"
	"golang.org/x/sys/unix"
)

// connect returns both ends of a new connection.
func connect(t *testing.T) (client, server net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = Dial(t.Context(), l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	if server, err = (Listener{l}).Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return client, server
}

func tcpOf(c net.Conn) *net.TCPConn { return c.(*conn).NetConn().(*net.TCPConn) }

func TestConnMeetsTheContractOfNetConn(t *testing.T) {
	nettest.TestConn(t, func() (net.Conn, net.Conn, func(), error) {
		client, server := connect(t)
		return client, server, func() { client.Close(); server.Close() }, nil
	})
}

// net/http and crypto/tls inspect a connection's errors, and operators read them in the log.
func TestResultsEqualThoseOfTCPConn(t *testing.T) {
	buf := make([]byte, 1)
	reset := func(other *net.TCPConn) { _ = other.SetLinger(0); other.Close() }
	for name, act := range map[string]func(c net.Conn, other *net.TCPConn) (int, error){
		"empty read":         func(c net.Conn, _ *net.TCPConn) (int, error) { return c.Read(nil) },
		"empty write":        func(c net.Conn, _ *net.TCPConn) (int, error) { return c.Write(nil) },
		"read at the end":    func(c net.Conn, other *net.TCPConn) (int, error) { other.Close(); return c.Read(buf) },
		"read after a reset": func(c net.Conn, other *net.TCPConn) (int, error) { reset(other); return c.Read(buf) },
		"read after Close":   func(c net.Conn, _ *net.TCPConn) (int, error) { c.Close(); return c.Read(buf) },
		"write after Close":  func(c net.Conn, _ *net.TCPConn) (int, error) { c.Close(); return c.Write(buf) },
		"write after a reset": func(c net.Conn, other *net.TCPConn) (int, error) {
			reset(other)
			_, _ = c.Read(buf)
			return c.Write(buf)
		},
		"write after CloseWrite": func(c net.Conn, _ *net.TCPConn) (int, error) {
			_ = c.(interface{ CloseWrite() error }).CloseWrite()
			return c.Write(buf)
		},
		"read times out": func(c net.Conn, _ *net.TCPConn) (int, error) {
			_ = c.SetDeadline(time.Now().Add(time.Millisecond))
			return c.Read(buf)
		},
		"write after the deadline": func(c net.Conn, _ *net.TCPConn) (int, error) {
			_ = c.SetDeadline(time.Unix(1, 0))
			return c.Write(buf)
		},
	} {
		t.Run(name, func(t *testing.T) {
			describe := func(c, other net.Conn) string {
				n, err := act(c, tcpOf(other))
				parts := []string{fmt.Sprint(n)}
				for ; err != nil; err = errors.Unwrap(err) {
					parts = append(parts, fmt.Sprintf("%T: %v", err, err))
				}
				return strings.ReplaceAll(strings.Join(parts, "; "), fmt.Sprint(c.LocalAddr(), "->", c.RemoteAddr()), "ADDRESSES")
			}
			got := describe(connect(t))
			plain, other := connect(t)
			if want := describe(tcpOf(plain), other); got != want {
				t.Errorf("got  %s\nwant %s", got, want)
			}
		})
	}
}

// The API detects stalled clients by short deadlines, and resumes the write after each. A wrong count would repeat or
// drop bytes of a value.
func TestWriteResumesExactlyAfterTimeouts(t *testing.T) {
	client, server := connect(t)
	LimitUnsent(server, 4<<10)
	want := make([]byte, 32<<20+1)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	received := make(chan []byte, 1)
	sent, timeouts := 0, 0
	for sent < len(want) {
		_ = server.SetWriteDeadline(time.Now().Add(time.Millisecond))
		n, err := server.Write(want[sent:])
		sent += n
		if netErr, ok := errors.AsType[net.Error](err); err != nil && (!ok || !netErr.Timeout()) {
			t.Fatal(err)
		}
		if err != nil && sent > 0 {
			if timeouts++; timeouts == 1 { // the client starts reading only now, so at least one write was cut short
				go func() { got, _ := io.ReadAll(client); received <- got }()
			}
		}
	}
	if timeouts == 0 {
		t.Fatal("the kernel took the whole value at once, so no write was resumed")
	}
	server.Close()
	if got := <-received; !bytes.Equal(got, want) {
		t.Errorf("received %d bytes that differ from the %d bytes sent", len(got), len(want))
	}
}

func TestReadAndWriteDoNotAllocate(t *testing.T) {
	client, server := connect(t)
	buf := make([]byte, 1)
	allocs := testing.AllocsPerRun(100, func() {
		_, writeErr := client.Write(buf)
		if _, readErr := server.Read(buf); writeErr != nil || readErr != nil {
			t.Fatal(writeErr, readErr)
		}
	})
	if allocs != 0 {
		t.Errorf("%v allocations, want none", allocs)
	}
}

func TestOptionsReachTheSocketBelowTLS(t *testing.T) {
	client, _ := connect(t)
	secured := tls.Client(client, &tls.Config{})
	LimitUnsent(secured, 12345)
	limit := 0
	control(tcpOf(client), func(fd int) { limit, _ = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT) })
	if limit != 12345 {
		t.Errorf("the limit is %d, want 12345", limit)
	}
}

func TestOtherConnectionsStayAsTheyAre(t *testing.T) {
	c, other := net.Pipe()
	defer c.Close()
	defer other.Close()
	LimitUnsent(c, 1)
	if Wrap(c) != c || Info(c) != nil {
		t.Error("an in-memory connection was treated as a socket")
	}
}
