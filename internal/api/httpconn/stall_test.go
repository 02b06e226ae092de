package httpconn

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// After a socket is closed, the kernel drops its unsent data if the client pauses for a while. So the server must not
// close a connection that still has unsent data.
func TestConnectionWithUnsentDataStaysOpen(t *testing.T) {
	value := strings.Repeat("x", 128<<10) // fits in the send buffer, so the handler can return
	s := New(Config{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, value) }),
		Limits:  Limits{HeaderTimeout: time.Minute, IdleTimeout: time.Minute, StallTimeout: time.Minute, StopTimeout: time.Minute, HeaderBytes: 1 << 10, Connections: 2, Stalled: 1},
		Failed:  func(err error) { t.Error(err) },
	})
	listenConfig := net.ListenConfig{Control: withBuffer(syscall.SO_SNDBUF, 1<<20)}
	l, err := listenConfig.Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(t.Context(), l) }()
	t.Cleanup(func() {
		if err := <-served; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	dialer := net.Dialer{Control: withBuffer(syscall.SO_RCVBUF, 16<<10)}
	client, err := dialer.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_ = client.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprint(client, "GET /k HTTP/1.0\r\n\r\n")
	const rest = 96 << 10 // more than the receive buffer holds
	if _, err := io.CopyN(io.Discard, client, int64(len(value))-rest); err != nil {
		t.Fatal(err)
	}
	poll.UntilTrue(t, 10*time.Second, "the server waits for the client to read the rest", func() bool { return len(s.stalled) > 0 })
	if n, err := io.Copy(io.Discard, client); err != nil || n < rest {
		t.Errorf("received %d bytes of the last %d: %v", n, rest, err)
	}
	poll.UntilTrue(t, 10*time.Second, "the server has closed the connection", func() bool { return len(s.stalled) == 0 })
}

// withBuffer sizes a socket's buffer before the handshake. If a receive buffer shrinks later, the kernel drops data that
// it has invited, and TCP backs off for many seconds.
func withBuffer(option, bytes int) func(_, _ string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(fd uintptr) { _ = syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, option, bytes) })
	}
}
