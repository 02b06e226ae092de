package freeport_test

import (
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/freeport"
)

// askOther is an environment variable that holds a port number. If it is set, the test binary acts as a competing
// process: it tries to reserve the port and prints the result.
const askOther = "ESTORAJED_TEST_CLAIM"

func TestPortStaysReservedWhileItsDaemonIsDown(t *testing.T) {
	if port := os.Getenv(askOther); port != "" {
		claim, err := net.ListenPacket("udp", "127.0.0.1:"+port)
		if err != nil {
			os.Stdout.WriteString("taken\n")
			return
		}
		claim.Close()
		os.Stdout.WriteString("free\n")
		return
	}
	found, err := freeport.Free(2, "127.0.0.1", "127.0.0.2")
	if err != nil {
		t.Fatal(err)
	}
	if len(found) != 2 || found[0] == found[1] {
		t.Fatalf("got the ports %v, want two different ones", found)
	}
	for _, port := range found {
		other := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		other.Env = append(os.Environ(), askOther+"="+strconv.Itoa(port))
		out, err := other.CombinedOutput()
		if err != nil || !strings.Contains(string(out), "taken") {
			t.Errorf("another process did not report port %d as taken: %v\n%s", port, err, out)
		}
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.2", strconv.Itoa(port)))
		if err != nil {
			t.Errorf("cannot listen on the reserved port: %v", err)
			continue
		}
		l.Close()
	}
}
