package httpconn

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// After a socket is closed, the kernel drops its unsent data if the client pauses for a while. So the server must not
// close a connection that still has unsent data.
func TestConnectionWithUnsentDataStaysOpen(t *testing.T) {
	value := strings.Repeat("x", 1<<20)
	s := New(Config{
		Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, value) }),
		Limits:  Limits{HeaderTimeout: time.Minute, IdleTimeout: time.Minute, StallTimeout: time.Minute, StopTimeout: time.Minute, HeaderBytes: 1 << 10, Connections: 2, Stalled: 1},
		Failed:  func(err error) { t.Error(err) },
	})
	l, err := net.Listen("tcp", "127.0.0.1:0")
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
	client, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_ = client.(*net.TCPConn).SetReadBuffer(16 << 10)
	_ = client.SetDeadline(time.Now().Add(30 * time.Second))
	fmt.Fprint(client, "GET /k HTTP/1.0\r\n\r\n")
	const rest = 200 << 10 // the unread rest fits in the kernel's buffers, so the handler can return
	if _, err := io.CopyN(io.Discard, client, int64(len(value))-rest); err != nil {
		t.Fatal(err)
	}
	poll.UntilTrue(t, 10*time.Second, "the server waits for the client to read the rest", func() bool { return len(s.stalled) > 0 })
	if n, err := io.Copy(io.Discard, client); err != nil || n < rest {
		t.Errorf("received %d bytes of the last %d: %v", n, rest, err)
	}
	poll.UntilTrue(t, 10*time.Second, "the server has closed the connection", func() bool { return len(s.stalled) == 0 })
}
