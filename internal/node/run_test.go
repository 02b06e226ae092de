package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/access/security"
)

// logLines is a log output that delivers each line through a channel.
type logLines chan string

func (l logLines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestLogSaysWhichCertificatesAreInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		folder, etcdFolder := t.TempDir(), t.TempDir()
		holders := []security.Holder{{Name: "n1", Hosts: []string{"h1"}}}
		must(security.Issue(folder, holders))
		c, err := security.OpenCertificates(filepath.Join(folder, "n1"))
		must(c, err)
		_, _, _, err = c.Copy(etcdFolder)
		must(nil, errors.Join(err, os.RemoveAll(etcdFolder)))

		lines := make(logLines, 10)
		n := &Node{config: Config{Certificates: c}, logger: hclog.New(&hclog.LoggerOptions{Output: lines})}
		go n.watchCertificates(t.Context())
		expectLine := func(want string) {
			t.Helper()
			select {
			case line := <-lines:
				if !strings.Contains(line, want) {
					t.Fatalf("the log says %q, want %q", line, want)
				}
			case <-time.After(time.Minute):
				t.Fatalf("the log says nothing, want %q", want)
			}
		}
		must(security.Issue(folder, holders))
		expectLine("the node uses the new certificates, but its etcd does not")
		must(nil, os.Mkdir(etcdFolder, 0o700))
		expectLine("new certificates are in use")
		must(nil, os.Remove(filepath.Join(folder, "n1", "tls.key")))
		expectLine("the previous ones stay in use")
	})
}

func TestExpiredCertificateIsReportedUntilItIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		folder := t.TempDir()
		_, issueErr := security.Issue(folder, []security.Holder{{Name: "n1", Hosts: []string{"h1"}}})
		c, err := security.OpenCertificates(filepath.Join(folder, "n1"))
		if err := errors.Join(issueErr, err); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Until(c.Expires()) - time.Minute) // the time is virtual
		lines := make(logLines, 10)
		n := &Node{config: Config{Certificates: c}, logger: hclog.New(&hclog.LoggerOptions{Output: lines})}
		go n.watchCertificates(t.Context())
		if problem := n.certificateProblem(); problem != "" {
			t.Errorf("before the expiry: %s", problem)
		}
		for _, want := range []time.Duration{0, time.Hour} {
			line := <-lines
			if late := time.Since(c.Expires()); !strings.Contains(line, "has expired") || late.Truncate(time.Minute) != want || late < 0 {
				t.Errorf("%v after the expiry, want %v: %s", late, want, line)
			}
		}
		if problem := n.certificateProblem(); !strings.Contains(problem, "expired at") {
			t.Errorf("after the expiry: %q", problem)
		}
		if _, err := security.Issue(folder, []security.Holder{{Name: "n1", Hosts: []string{"h1"}}}); err != nil {
			t.Fatal(err)
		}
		if line := <-lines; !strings.Contains(line, "new certificates are in use") || n.certificateProblem() != "" {
			t.Errorf("after the renewal: %s; %s", line, n.certificateProblem())
		}
	})
}
