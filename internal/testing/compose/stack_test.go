//go:build system

package compose

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/freeport"
)

const (
	timeout       = time.Minute
	imageBytesMax = 60_000_000
)

// A stack runs docker-compose.yml with its own project name and ports.
type stack struct {
	t                                  *testing.T
	environment                        []string
	storeURL, prometheusURL, jaegerURL string
}

// newStack builds the images. The stack and its images are removed after the test.
func newStack(t *testing.T) *stack {
	t.Helper()
	ports, err := freeport.Free(4, "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	urlOf := func(i int) string { return fmt.Sprintf("http://127.0.0.1:%d", ports[i]) }
	s := newNodeImage(t)
	s.storeURL, s.prometheusURL, s.jaegerURL = urlOf(0), urlOf(1), urlOf(2)

	for _, image := range standIns() {
		switch official := services(t)[image.service].Image; {
		case image.service == "grafana":
			image.build(t, privateImage("grafana"))
		case hasRealImage(t, official):
			t.Logf("%s is installed, so it needs no stand-in", official)
		default:
			image.build(t, official)
		}
	}
	override := filepath.Join(t.TempDir(), "grafana.yml")
	if err := os.WriteFile(override, fmt.Appendf(nil, "services: {grafana: {image: %s}}\n", privateImage("grafana")), 0o600); err != nil {
		t.Fatal(err)
	}
	s.environment = append(s.environment,
		"COMPOSE_FILE=docker-compose.yml:"+override, "COMPOSE_PROJECT_NAME="+project(),
		fmt.Sprintf("STORE_PORT=%d", ports[0]), fmt.Sprintf("PROMETHEUS_PORT=%d", ports[1]),
		fmt.Sprintf("JAEGER_PORT=%d", ports[2]), fmt.Sprintf("GRAFANA_PORT=%d", ports[3]),
	)
	size := strings.TrimSpace(s.run("docker", "image", "inspect", "--format={{.Size}}", privateImage("node")))
	if n, err := strconv.Atoi(size); err != nil || n >= imageBytesMax {
		t.Errorf("the image has %s bytes, want under %d", size, imageBytesMax)
	}
	t.Cleanup(func() {
		if t.Failed() {
			logs, _ := s.tryRun("docker-compose", "logs", "--no-color", "--tail=20")
			t.Log(logs)
		}
		s.run("packaging/stack.sh", "clear")
	})
	return s
}

// newNodeImage builds only the nodes' image, which is removed after the test.
func newNodeImage(t *testing.T) *stack {
	t.Helper()
	s := &stack{t: t, environment: append(os.Environ(), "IMAGE="+privateImage("node"))}
	s.run("make", "-s", "image")
	removeAfterTest(t, privateImage("node"))
	return s
}

// tryRun runs a command in the repository and returns its output.
func (s *stack) tryRun(name string, args ...string) (string, error) {
	began := time.Now()
	command := exec.CommandContext(context.WithoutCancel(s.t.Context()), name, args...)
	command.Dir, command.Env = "../../..", s.environment
	out, err := command.CombinedOutput()
	s.t.Logf("%s %s: %v", filepath.Base(name), strings.Join(args, " "), time.Since(began).Round(time.Second/10))
	return string(out), err
}

// run is like tryRun, but the command must succeed.
func (s *stack) run(name string, args ...string) string {
	s.t.Helper()
	out, err := s.tryRun(name, args...)
	if err != nil {
		s.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return out
}

// runScript runs packaging/stack.sh, as the targets of the Makefile do.
func (s *stack) runScript(args ...string) string {
	s.t.Helper()
	return s.run("packaging/stack.sh", args...)
}

// getJSON fetches a URL and decodes the JSON response.
func getJSON(address string, dst any) error {
	resp, err := http.Get(address)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s: %s", address, resp.Status, body)
	}
	return json.Unmarshal(body, dst)
}

// read reads a key.
func (s *stack) read(key string) (string, error) {
	resp, err := http.Get(s.storeURL + "/" + key)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("read %s: %s: %s", key, resp.Status, body)
	}
	return string(body), err
}

// query asks Prometheus for a vector, and returns its values keyed by the "instance" label.
func (s *stack) query(expression string) (map[string]string, error) {
	var answer struct {
		Data struct {
			Result []struct {
				Metric map[string]string
				Value  [2]any
			}
		}
	}
	err := getJSON(s.prometheusURL+"/api/v1/query?query="+url.QueryEscape(expression), &answer)
	values := map[string]string{}
	for _, r := range answer.Data.Result {
		values[r.Metric["instance"]] = fmt.Sprint(r.Value[1])
	}
	return values, err
}
