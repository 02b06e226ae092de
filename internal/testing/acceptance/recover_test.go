package acceptance

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

func TestRecoveryEndsOnlyOnPurposeAndWithTheBackupsKeysAlone(t *testing.T) {
	t.Parallel()
	c, export := newSecretCluster(t, 1, 1)
	n, dir, admin := c.node(0), t.TempDir(), tokenOf(export)
	c.start(nil)
	run := func(script string, want int) string {
		t.Helper()
		out := onLaptop(t, "cd "+dir+"; "+export, script)
		n.wantRead(admin, "b", want)
		return out
	}
	const shut = `"$0" policy apply true.yaml -yes`
	run(`echo 1 | "$0" put b; echo 1 | "$0" put "$(printf 'b\377')"; "$0" export b.tar; echo 2 | "$0" put a; echo 2 | "$0" put c; "$0" policy -to git.yaml
		for on in true false; do (echo "restoring: $on"; cat git.yaml) >$on.yaml; done;`+shut, 503)
	if out := run(`"$0" token team -read=a; "$0" rule -public=b -yes; "$0" policy apply git.yaml -yes; ! "$0" policy drop -yes`, 503); !strings.Contains(out, "waits for its backup") {
		t.Errorf("drop has printed:\n%s", out)
	}
	out := run(`! "$0" recover b.tar -policy git.yaml -overwrite -incomplete`, 503)
	if !strings.Contains(out, "a: only in the cluster\nc: only in the cluster") || !strings.Contains(out, "2 keys that the backup lacks") {
		t.Errorf("recover has printed:\n%s", out)
	}
	run(`"$0" policy apply false.yaml -yes; for k in a c; do "$0" get $k; "$0" delete -prefix $k -yes; done`, 200)
	run(shut+`; "$0" recover b.tar -policy true.yaml`, 200)
	wantMatches(t, run(`"$0" events`, 200), "loaded by 'estorajed recover'$")

	// Both commands of 0.6 leave the line out. Only recover sends the header.
	for header, want := range map[string]int{"": 503, "1": 200} {
		run(shut, 503)
		text, _ := os.ReadFile(filepath.Join(dir, "git.yaml"))
		var etag string
		for _, method := range []string{"HEAD", "PUT"} {
			r, _ := http.NewRequest(method, n.URL("_policy"), strings.NewReader(map[string]string{"PUT": string(text)}[method]))
			r.Header = http.Header{"Authorization": {"Bearer " + admin}, "If-Match": {etag}, apitypes.RecoverHeader: {header}}
			got, err := newTLSClient(t, filepath.Join(n.DataPath, "certs"), false).Do(r)
			if err != nil || got.StatusCode != http.StatusOK {
				t.Fatal(method, got, err)
			}
			got.Body.Close()
			etag = got.Header.Get("ETag")
		}
		n.wantRead(admin, "b", want)
	}
}
