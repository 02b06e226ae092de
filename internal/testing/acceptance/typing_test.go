package acceptance

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestWhatPeopleTypeIsQuestioned(t *testing.T) {
	t.Parallel()
	file, pictures := filepath.Join(t.TempDir(), "tokens.yaml"), t.TempDir()
	token := makeToken(t, file, "team", "-read=", "-write=", "-read=a/,b/")
	flags := []string{"-token-file=" + file, "-keep=state/=90", "-public=pub", "-quota=files/=10 GB", "-audit=state/"}
	n := newTestNode(t, t.TempDir(), flags...)
	n.start()
	m := teamAt(t, n, token)
	if err := os.WriteFile(filepath.Join(pictures, "a.jpg"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	m.run(nil, 0, `a.jpg becomes "photosa.jpg"`, "import", pictures, "-into=photos")
	m.run(nil, 1, `write them like "aside/a.jpg"`, "import", pictures, "-into=aside/", "-key=a.jpg")
	m.run(nil, 0, `-except: "photos" has no closing slash`, "export", "-except=photos")
	m.run(nil, 0, "is one prefix", "delete", "-prefix=a/,b/", "-yes")
	m.run(nil, 0, "is one prefix", "ls", "a/,b/")
	m.run(nil, 0, "30 seconds ago", "restore", "-prefix=state/", "-at=30 seconds ago", "-yes")
	m.run(nil, 0, "it means seconds", "lock", "-wait=5", "job", "/bin/sh", "-c", ":")
	m.send(http.StatusNoContent, "DELETE", "/state/a", "", "X-Forwarded-For", "192.0.2.9")
	said := []string{"for days, write state/=90d", "has no closing slash", "10GB (10000000000 bytes)", "one prefix, not a list"}
	requireParts(t, m.run(nil, 0, "", append(flags, "check-config")...), said...)
	n.stop()
	requireParts(t, []byte(n.Log()), append(said, "client=192.0.2.9 status=204", " remote=127.")...)
}

func TestCommandOnTheNodesMachineNeedsNoToken(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "tokens.yaml")
	makeToken(t, file, "team", "-read=")
	ports, err := freeport.Free(1, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	adminPort := fmt.Sprint("-admin-port=", ports[0])
	n, other := newTestNode(t, t.TempDir(), "-token-file="+file, adminPort), newTestNode(t, t.TempDir(), "-token-file="+file)
	n.start()
	other.start()
	pause := func(meant testNode) ([]byte, error) {
		return exec.Command(binary, "pause", adminPort, fmt.Sprint("-port=", meant.Ports.API)).CombinedOutput()
	}
	out, _ := pause(other)
	requireParts(t, out, "belongs to another cluster")
	poll.Until(t, outageTimeout, func() error {
		if out, err := pause(n); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}
