package acceptance

import (
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestCommandsKnowDeadlines(t *testing.T) {
	t.Parallel()
	cluster := startTestCluster(t, 3, "-expire=restored/=1m")
	node, folder := cluster.Nodes[0], t.TempDir()
	o := operatorAt(t, node)
	for _, target := range []string{"/lease?ttl=2h", "/kept"} {
		requireStatus(t, http.StatusCreated)(sendTo(t, node, http.MethodPut, target, "x"))
	}
	listed := string(o.run(nil, 0, "", "ls", "-l"))
	match := regexp.MustCompile(`Z +- .* kept\n.*Z +(\S+Z) .* lease\n`).FindStringSubmatch(listed)
	if match == nil {
		t.Fatalf("ls -l shows no deadline, or two:\n%s", listed)
	}
	if out := string(o.run(nil, 0, "", "explain", "lease")); strings.Count(out, match[1]) < 2 {
		t.Errorf("explain does not show the deadline %s at a majority:\n%s", match[1], out)
	}
	archive := o.run(nil, 0, "exported 2 keys", "export")
	o.run(nil, 0, "exported 2 keys", "export", "-to", folder)
	for source, into := range map[string]string{"-": "restored/tar/", folder: "restored/folder/"} {
		o.run(archive, 0, "imported 2 keys", "import", source, "-into", into)
		o.run(archive, 0, "matched 2 keys", "verify", source, "-into", into)
		lease := requireStatus(t, http.StatusOK)(sendTo(t, node, http.MethodGet, "/"+into+"lease", ""))
		kept := requireStatus(t, http.StatusOK)(sendTo(t, node, http.MethodGet, "/"+into+"kept", ""))
		if left, _ := strconv.Atoi(lease.Header.Get(apitypes.TTLHeader)); left < 3600 || left > 7201 || kept.Header.Get(apitypes.TTLHeader) != "" {
			t.Errorf("%s: the lease has %d s left, and the other key has the headers %v", into, left, kept.Header)
		}
	}
}
