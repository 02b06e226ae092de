//go:build system

package compose

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/testing/freeport"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A template runs packaging/compose.yml in a folder of its own.
type template struct {
	*stack
	dir string
}

func TestSecretTemplate(t *testing.T) {
	s := newTemplate(t)
	s.shell("docker compose up -d")
	s.awaitStatus("node1", "3 of 3 nodes serve")
	s.shell("head -c 2000000 /dev/urandom | tee long | docker compose exec -T node1 estorajed put long") // it needs /tmp
	s.shell(s.manual("### Reach the containers")[0] + `echo "$token" >token`)
	const readBack = `curl -fsS --cacert ca.crt -u ":$(cat token)" https://127.0.0.1:8001/long | cmp - long`

	s.shell("docker compose rm --stop --force node1; docker volume rm ${COMPOSE_PROJECT_NAME}_node1; docker compose up -d node1")
	s.awaitStatus("node1", "3 of 3 nodes serve. All keys can be served.")
	s.shell("docker compose up -d node4")
	s.awaitStatus("node4", "4 of 4 nodes serve")
	s.shell(readBack)
	if logs := s.shell("docker compose --profile fourth logs --no-color"); strings.Contains(logs, "esto_admin") {
		t.Errorf("the logs have the token:\n%s", logs)
	}

	blocks := s.manual("### Back up and recover containers")
	s.shell(blocks[0])
	s.shell(removeTemplate)
	s.shell(blocks[1])
	s.shell(readBack)

	// A plain 'docker run' has no tmpfs.
	s.shell(`docker run --rm -i --network ${COMPOSE_PROJECT_NAME}_default -v "$PWD/ca.crt:/ca.crt" -e ESTORAJED_TOKEN=$(cat token) \
		$IMAGE put -url https://node1:8000 -cacert /ca.crt again <long`)
}

const removeTemplate = "docker compose --profile fourth down --volumes --timeout=1"

func newTemplate(t *testing.T) template {
	t.Helper()
	s := template{stack: newNodeImage(t)}
	s.dir = s.newSecret()
	s.run("cp", "packaging/compose.yml", s.dir)
	ports, err := freeport.Free(4, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	s.environment = append(s.environment, "COMPOSE_FILE=compose.yml", "COMPOSE_PROJECT_NAME="+project()+"-secret", "no_proxy=*")
	for i, port := range ports {
		s.environment = append(s.environment, fmt.Sprintf("NODE%d_PORT=%d", i+1, port))
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.shell("docker compose --profile fourth logs --no-color --tail=20"))
		}
		s.shell(removeTemplate)
	})
	return s
}

// newSecret returns a folder with a new cluster.secret. Both belong to the image's user.
func (s *stack) newSecret() string {
	s.t.Helper()
	dir := s.t.TempDir()
	s.run("sh", "-ec", `chown 65532 "$0"; docker run --rm --network none -v "$0:/out" "$IMAGE" secret /out/cluster.secret`, dir)
	return dir
}

// manual returns the blocks of commands that follow a heading.
func (s template) manual(heading string) []string {
	s.t.Helper()
	text, err := os.ReadFile(repoRoot + "/packaging/docs/setup/unattended.md")
	_, section, found := strings.Cut(string(text), heading)
	if !found {
		s.t.Fatalf("the manual lacks %q: %v", heading, err)
	}
	return regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(section, -1)
}

// shell runs lines as the manual writes them, with Debian's Compose and the test's port.
func (s template) shell(lines string) string {
	s.t.Helper()
	lines = strings.NewReplacer("docker compose", "docker-compose", ":8001", ":$NODE1_PORT").Replace(lines)
	return s.run("timeout", fmt.Sprint(3*timeout.Seconds()), "bash", "-o", "pipefail", "-ec", `cd "$0"; `+lines, s.dir)
}

func (s template) awaitStatus(node, text string) {
	s.t.Helper()
	texts := []string{text, "survives the failure of 1 more node"}
	poll.Until(s.t, 2*timeout, func() error {
		out := s.shell("docker compose --profile fourth exec -T " + node + " estorajed status || true")
		if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			return fmt.Errorf("the status at %s lacks one of %q:\n%s", node, texts, out)
		}
		return nil
	})
}
