//go:build system

package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// checkSecretTemplate follows packaging/compose.yml, with the image that the stack has built.
func (s *stack) checkSecretTemplate() {
	dir := s.t.TempDir()
	compose := func(args ...string) (string, error) {
		return s.tryRun("docker-compose", append([]string{"-p", project() + "-secret", "-f", dir + "/compose.yml", "--profile", "fourth"}, args...)...)
	}
	must := func(args ...string) string {
		s.t.Helper()
		out, err := compose(args...)
		if err != nil {
			s.t.Fatalf("%s: %v\n%s", args, err, out)
		}
		return out
	}
	await := func(node string, texts ...string) {
		s.t.Helper()
		poll.Until(s.t, 2*timeout, func() error {
			out, _ := compose("exec", "-T", node, "/usr/bin/estorajed", "status")
			if slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
				return fmt.Errorf("the status at %s lacks one of %q:\n%s", node, texts, out)
			}
			return nil
		})
	}
	s.run("sh", "-ec", `cp packaging/compose.yml "$0"; chown 65532 "$0"; docker run --rm --network none -v "$0:/out" "$IMAGE" secret /out/cluster.secret`, dir)
	defer func() {
		if s.t.Failed() {
			s.t.Log(must("logs", "--no-color", "--tail=20"))
		}
		must("down", "--volumes", "--timeout=1")
	}()
	const survives = "survives the failure of 1 more node"
	must("up", "-d", "node1", "node2", "node3")
	await("node1", "3 of 3 nodes serve", survives)
	must("exec", "-T", "node1", "/usr/bin/estorajed", "put", "kept", "/usr/bin/estorajed")

	must("rm", "--stop", "--force", "node1")
	s.run("docker", "volume", "rm", project()+"-secret_node1")
	must("up", "-d", "node1")
	await("node1", "3 of 3 nodes serve. All keys can be served.", survives)
	must("up", "-d", "node4")
	await("node4", "4 of 4 nodes serve", survives)
	must("exec", "-T", "node1", "/usr/bin/estorajed", "stat", "kept")
	if logs := must("logs", "--no-color"); strings.Contains(logs, "esto_admin") {
		s.t.Errorf("the logs have the token:\n%s", logs)
	}
}
