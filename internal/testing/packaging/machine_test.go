//go:build system

package packaging

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

const timeout = time.Minute

// A machine is a systemd-nspawn container that runs Debian with systemd as PID 1.
type machine struct {
	t         *testing.T
	network   network
	number    int    // counted from 1
	rootDir   string // root directory, on a tmpfs
	cgroups   []string
	container *exec.Cmd
	initPID   int // the PID of the machine's systemd, as seen from the test's namespace

	background sync.WaitGroup // commands running in the background; cutPower waits for them
}

// A network is a bridge with machines. A machine's number completes each prefix.
type network struct{ bridge, ownAddress, namePrefix, addressPrefix string }

func (m *machine) name() string          { return fmt.Sprint(m.network.namePrefix, m.number) }
func (m *machine) address() string       { return fmt.Sprint(m.network.addressPrefix, m.number) }
func (m *machine) interfaceName() string { return fmt.Sprint(m.network.bridge, m.number) }

// mustRun runs a command that must succeed.
func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(args[0], args[1:]...).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// mustRunAll runs one command for each line.
func mustRunAll(t *testing.T, lines string) {
	t.Helper()
	for line := range strings.Lines(lines) {
		mustRun(t, strings.Fields(line)...)
	}
}

// prepareNamespaces runs once, as the tests share the namespaces.
var prepareNamespaces = sync.OnceValue(func() error {
	if os.Getpid() != 1 {
		return errors.New("this test needs its own network, mount and PID namespaces: run 'make test-package'")
	}
	return exec.Command("sh", "-c", "mount -t tmpfs tmpfs /run && ip link set lo up && ip netns add first").Run() // two first calls would race
})

// newMachines boots the machines with these numbers.
func newMachines(t *testing.T, n network, numbers ...int) (list []*machine) {
	t.Helper()
	if err := prepareNamespaces(); err != nil {
		t.Fatal(err)
	}
	mustRunAll(t, fmt.Sprintf(`ip link add %[1]s type bridge
		ip address add %[2]s/24 dev %[1]s
		ip link set %[1]s up`, n.bridge, n.ownAddress))
	for _, number := range numbers {
		m := &machine{t: t, network: n, number: number, rootDir: fmt.Sprint("/run/machine-", n.bridge, number)}
		m.prepare()
		m.boot()
		list = append(list, m)
	}
	for _, m := range list {
		poll.Until(m.t, timeout, func() error {
			if state, _ := m.tryRun("systemctl", "is-system-running"); state != "running" {
				return fmt.Errorf("%s is not up: %s", m.name(), state)
			}
			return nil
		})
	}
	return list
}

// prepare creates the machine's disk, network interface and cgroups.
func (m *machine) prepare() {
	m.t.Helper()
	mustRun(m.t, "cp", "-a", os.Getenv("TREE"), m.rootDir)
	m.write("/etc/hostname", m.name())
	m.write("/etc/machine-id", fmt.Sprintf("%032x\n", m.number)) // otherwise all machines would have the same ID
	mustRunAll(m.t, fmt.Sprintf(`ip netns add %[1]s
		ip link add %[1]s type veth peer name eth0 netns %[1]s
		ip link set %[1]s master %[3]s up
		ip -n %[1]s link set lo up
		ip -n %[1]s address add %[2]s/24 dev eth0
		ip -n %[1]s link set eth0 up`, m.interfaceName(), m.address(), m.network.bridge))

	// Each machine needs a cgroup of its own. In a shared one, machines would kill each other's services.
	hierarchies := []string{"/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified"} // for hosts with both cgroup v1 and v2
	if _, err := os.Stat(hierarchies[0]); err != nil {
		hierarchies = []string{"/sys/fs/cgroup"}
	}
	name := fmt.Sprintf("estorajed-test-%s-%d", m.interfaceName(), time.Now().UnixNano()) // systemd-nspawn uses one name in both hierarchies
	for _, h := range hierarchies {
		m.cgroups = append(m.cgroups, h+"/"+name)
		if err := os.Mkdir(h+"/"+name, 0o755); err != nil {
			m.t.Fatal(err)
		}
	}
	m.t.Cleanup(func() {
		m.cutPower()
		for _, group := range m.cgroups {
			poll.Until(m.t, timeout, func() error {
				return exec.Command("find", group, "-depth", "-type", "d", "-exec", "rmdir", "{}", "+").Run()
			})
		}
	})
}

// boot switches the machine on.
func (m *machine) boot() {
	m.t.Helper()
	mustRun(m.t, "ip", "link", "set", m.interfaceName(), "up")
	log, err := os.Create(m.rootDir + ".log")
	if err != nil {
		m.t.Fatal(err)
	}
	defer log.Close()
	const script = `for group in $CGROUPS; do echo $$ >$group/cgroup.procs; done; exec "$@"`
	m.container = exec.Command("sh", "-c", script, "sh", "systemd-nspawn", "--quiet", "--directory="+m.rootDir, "--machine="+m.interfaceName(), "--boot",
		"--register=no", "--keep-unit", "--console=read-only", "--network-namespace-path=/run/netns/"+m.interfaceName(), "--resolv-conf=off", "--timezone=off")
	m.container.Env = append(os.Environ(), "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1", "CGROUPS="+strings.Join(m.cgroups, " "))
	m.container.Stdout, m.container.Stderr = log, log
	if err := m.container.Start(); err != nil {
		m.t.Fatal(err)
	}
	poll.Until(m.t, timeout, func() error {
		children, err := os.ReadFile(fmt.Sprintf("/proc/%[1]d/task/%[1]d/children", m.container.Process.Pid))
		if err == nil {
			m.initPID, err = strconv.Atoi(strings.TrimSpace(string(children)))
		}
		if err == nil {
			_, err = m.tryRun("systemctl", "is-system-running", "--wait")
		}
		if err != nil {
			output, _ := os.ReadFile(log.Name())
			err = fmt.Errorf("%s does not boot: %w\n%s", m.name(), err, output)
		}
		return err
	})
}

// cutPower simulates a power failure. The network link goes down first, because a machine without power sends no TCP
// resets to its peers.
func (m *machine) cutPower() {
	if m.initPID == 0 {
		return
	}
	mustRun(m.t, "ip", "link", "set", m.interfaceName(), "down")
	if err := syscall.Kill(m.initPID, syscall.SIGKILL); err != nil {
		m.t.Error(err)
	}
	_ = m.container.Wait() // an error is expected after the kill
	m.background.Wait()
	m.initPID = 0
}

// tryRun runs a command on the machine and returns its output, without the last line break.
func (m *machine) tryRun(args ...string) (string, error) {
	began := time.Now()
	command := exec.Command("nsenter", append([]string{
		"--target=" + strconv.Itoa(m.initPID), "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd",
	}, args...)...)
	command.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive"}
	out, err := command.CombinedOutput()
	if took := time.Since(began); took > time.Second {
		m.t.Logf("%s: %s: %v", m.name(), strings.Join(args, " "), took.Round(time.Second/10))
	}
	return strings.TrimRight(string(out), "\n"), err
}

// run is like tryRun, but the command must succeed.
func (m *machine) run(args ...string) string {
	m.t.Helper()
	out, err := m.tryRun(args...)
	if err != nil {
		m.t.Fatalf("%s: %s: %v\n%s", m.name(), strings.Join(args, " "), err, out)
	}
	return out
}

// property returns a property of the node's unit, as systemd reports it.
func (m *machine) property(name string) string {
	m.t.Helper()
	return m.run("systemctl", "show", "--value", "--property="+name, "estorajed")
}

func (m *machine) read(path string) string {
	m.t.Helper()
	text, err := os.ReadFile(m.rootDir + path)
	if err != nil {
		m.t.Fatal(err)
	}
	return string(text)
}

func (m *machine) write(path, text string) {
	m.t.Helper()
	if err := os.WriteFile(m.rootDir+path, []byte(text), 0o644); err != nil {
		m.t.Fatal(err)
	}
}

const configPath = "/etc/estorajed/estorajed.yaml"

// configure changes one setting. The configuration file has one line per setting.
func (m *machine) configure(name, value string) {
	m.t.Helper()
	before := m.read(configPath)
	line := regexp.MustCompile(`(?m)^#?` + name + `: .*$`)
	if len(line.FindAllString(before, -1)) != 1 {
		m.t.Fatalf("want exactly one line in %s for %s:\n%s", configPath, name, before)
	}
	m.write(configPath, line.ReplaceAllLiteralString(before, name+": "+value))
}

// waitUntilServing waits until the node tells systemd that it serves. A node that waits for others is active, too.
func (m *machine) waitUntilServing() {
	m.t.Helper()
	poll.Until(m.t, timeout, func() error {
		if m.property("ActiveState") != "active" || !strings.HasPrefix(m.property("StatusText"), "serving") {
			status, _ := m.tryRun("systemctl", "status", "--no-pager", "--full", "estorajed")
			return fmt.Errorf("%s does not serve:\n%s", m.name(), status)
		}
		return nil
	})
}

// client uses no proxy: none is reachable from the test's network namespace.
var client = http.Client{Transport: &http.Transport{}, Timeout: timeout}

// request sends a request to the machine's node.
func (m *machine) request(method, key string, body io.Reader) (*http.Response, string, error) {
	request, err := http.NewRequest(method, "http://"+m.address()+":8000/"+key, body)
	if err != nil {
		return nil, "", err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()
	respBody, err := io.ReadAll(response.Body)
	return response, string(respBody), err
}

// put writes a value through the machine's node.
func (m *machine) put(key, value string) error {
	response, respBody, err := m.request(http.MethodPut, key, bytes.NewReader([]byte(value)))
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("write %s at %s: %s: %s", key, m.name(), response.Status, respBody)
	}
	return err
}

// expect reads a key through the machine's node, and returns an error unless it has the given value.
func (m *machine) expect(key, value string) error {
	response, respBody, err := m.request(http.MethodGet, key, nil)
	if err == nil && (response.StatusCode != http.StatusOK || respBody != value) {
		err = fmt.Errorf("read %s at %s: %s: %.100q", key, m.name(), response.Status, respBody)
	}
	return err
}
