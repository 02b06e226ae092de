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

// claimPortEnv is an environment variable that holds a port number. If it is set, the test binary acts as a competing
// process: it tries to reserve the port and prints the result.
const claimPortEnv = "ESTORAJED_TEST_CLAIM"

func TestPortStaysReservedWhileItsDaemonIsDown(t *testing.T) {
	if port := os.Getenv(claimPortEnv); port != "" {
		claim, err := net.ListenPacket("udp", "127.0.0.1:"+port)
		if err != nil {
			os.Stdout.WriteString("taken\n")
			return
		}
		claim.Close()
		os.Stdout.WriteString("free\n")
		return
	}
	ports, err := freeport.Free(2, "127.0.0.1", "127.0.0.2")
	if err != nil {
		t.Fatal(err)
	}
	if len(ports) != 2 || ports[0] == ports[1] {
		t.Fatalf("got the ports %v, want two different ones", ports)
	}
	for _, port := range ports {
		other := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		other.Env = append(os.Environ(), claimPortEnv+"="+strconv.Itoa(port))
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
