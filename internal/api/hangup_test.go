package api

import (
	"fmt"
	"net"
	"strings"
	"testing"
)

// The requests and their closes wait in the kernel before the server starts, as they do while a node is paused.
func TestWriteOfAClientThatHasHungUpIsNotBegun(t *testing.T) {
	keys, events := &memKeys{}, new(eventRecorder)
	s := newTestServer(t, testConfig(keys, events))
	callHandler(s, "PUT", "/k", nil, strings.NewReader("kept"))
	callHandler(s, "LOCK", "/held", nil, strings.NewReader(alice))
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	requests := [][2]string{
		{"PUT /k", "late"},
		{"PUT /k", ""},
		{"POST /k?ID=a", "late"},
		{"PUT /k", strings.Repeat("late", 5000)},
		{"DELETE /k", ""},
		{"PATCH /k?ttl=1s", ""},
		{"LOCK /free", bob},
		{"UNLOCK /held", ""},
	}
	for _, r := range requests {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s", r[0], len(r[1]), r[1])
		c.Close()
	}
	serve(t, s, l)
	for i := range requests {
		if summary := events.waitFinished(t, 3+i); summary.Status != StatusClientGone {
			t.Errorf("%s ended with %d", summary.Method, summary.Status)
		}
	}
	if keys.clock != 2 {
		t.Errorf("%d of the writes were applied", keys.clock-2)
	}
}
