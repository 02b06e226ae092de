//go:build system

package acceptance

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/testing/harness"
	"github.com/estorajed/estorajed/internal/testing/poll"
	"github.com/estorajed/estorajed/internal/testing/rig"
	"github.com/estorajed/estorajed/internal/testing/rotation"
)

var waysOutPart rotation.Part

func init() { flag.Var(&waysOutPart, "part", "N/M: the part of TestWaysOut to run") }

// A mishap is one row of the table.
type mishap struct {
	nodes     string // a letter for each: L has lost its disk, D has damaged etcd files, and o is whole
	fromInit  bool
	restarted bool // the others have restarted since the disks were lost
}

func (m mishap) String() string {
	return m.nodes + map[bool]string{false: "-flags", true: "-init"}[m.fromInit] + map[bool]string{true: "-restarted"}[m.restarted]
}

// mishaps returns each mix that leaves a disk. All nodes vote, so their order does not matter, except that the second of
// two nodes from init has no etcd. A restart matters if no majority is left.
func mishaps() (all []mishap) {
	for _, n := range []int{1, 2, 3, 5} {
		for _, fromInit := range []bool{false, true} {
			var mixes []string
			for lost := range n {
				for damaged := max(0, 1-lost); lost+damaged <= n; damaged++ {
					mixes = append(mixes, strings.Repeat("L", lost)+strings.Repeat("D", damaged)+strings.Repeat("o", n-lost-damaged))
				}
			}
			if n == 2 && fromInit {
				mixes = []string{"Do", "Lo", "oL", "DL"}
			}
			for _, mix := range mixes {
				if all = append(all, mishap{mix, fromInit, false}); 2*strings.Count(mix, "L") >= n {
					all = append(all, mishap{mix, fromInit, true})
				}
			}
		}
	}
	return all
}

// TestWaysOut runs the commands that the product prints, until it prints none. Then a token must be revocable, and each
// key must be there of which a disk was left.
func TestWaysOut(t *testing.T) {
	for _, m := range rotation.Select(waysOutPart, mishaps()) {
		t.Run(m.String(), func(t *testing.T) {
			t.Parallel()
			o := setUpDrill(t, m)
			holders := o.writeKeys()
			o.strike()
			for steps := 0; o.followAdvice(); steps++ {
				if steps > 2*len(m.nodes) {
					t.Fatal("the advice goes round in circles")
				}
			}
			o.must(o.survivor(), "revoke", "leaked")
			for i := range o.Nodes {
				if o.Nodes[i].Running() {
					o.checkNode(i, holders)
				}
			}
		})
	}
}

// A drill is a cluster, and an operator who does what it says.
type drill struct {
	testCluster
	mishap
	admin, leaked string
	settings      []string // of a node from flags, besides its name and its list of nodes
}

func setUpDrill(t *testing.T, m mishap) *drill {
	o := &drill{testCluster: newMachines(t, len(m.nodes)), mishap: m}
	if m.fromInit {
		o.node(0).setUp("estorajed init -partitions=16")
		for i := 1; i < len(o.Nodes); i++ {
			o.node(i).launchCommand(o.must(0, "invite"))
		}
	} else {
		file := filepath.Join(t.TempDir(), "tokens.yaml")
		makeToken(t, file, "first", "-metrics")
		o.settings = append(o.Nodes[0].Flags, "-token-file="+file)
		for i, d := range o.Nodes {
			d.Scheme, d.Flags = "", slices.Concat(o.settings, []string{"-partitions=16", "-name=" + harness.NodeName(i), "-initialCluster=" + harness.InitialCluster(harness.Hosts(len(o.Nodes)), d.Ports)})
		}
		o.start(nil)
		o.adopt()
	}
	o.admin, o.leaked = o.must(0, "token", "operator", "-read=", "-write="), o.must(0, "token", "leaked", "-read=")
	voters := map[bool]int{false: len(o.Nodes), true: 1}[m.fromInit && len(o.Nodes) == 2]
	poll.Until(t, 4*formTimeout, func() error { return o.checkSettled(len(o.Nodes), voters) })
	return o
}

// checkSettled returns nil if each node that runs sees these numbers of members and healthy voters, and no trouble.
func (o *drill) checkSettled(members, voters int) error {
	for i, d := range o.Nodes {
		if !d.Running() {
			continue
		}
		s, err := o.node(i).api(o.admin).Status(o.t.Context())
		isUnhealthy := func(v health.Voter) bool { return !v.Healthy }
		isUnready := func(m apitypes.Member) bool { return !m.Ready || m.Partitions == 0 || m.Incomplete > 0 }
		if err != nil || len(s.Members) != members || len(s.Etcd.Voters) < voters || s.Etcd.Problem != "" || !s.Etcd.Connected || len(s.Moves) > 0 ||
			s.Replicas < min(members, 3) || slices.ContainsFunc(s.Etcd.Voters, isUnhealthy) || slices.ContainsFunc(s.Members, isUnready) {
			return fmt.Errorf("%s has not settled: %v, %+v", harness.NodeName(i), err, s)
		}
	}
	return nil
}

// command runs estorajed on a node's machine, as root and with the node's settings.
func (o *drill) command(i int, args ...string) (stdout, all string, err error) {
	n := o.node(i)
	n.Wrap = nil
	isFile := func(arg string) bool { return strings.HasPrefix(arg, "-token-file") } // it would get the new tokens
	if args = slices.DeleteFunc(slices.Concat(args, n.Args()[1:]), isFile); o.fromInit {
		args = append(args, "-config", n.settingsOf())
	}
	cmd := exec.CommandContext(o.t.Context(), binary, args...)
	var notes strings.Builder
	cmd.Stderr = &notes
	out, err := cmd.Output()
	return strings.TrimSpace(string(out)), string(out) + notes.String(), err
}

func (o *drill) must(i int, args ...string) string {
	o.t.Helper()
	out, all, err := o.command(i, args...)
	if err != nil {
		o.t.Fatalf("%v at %s: %v: %s", args, harness.NodeName(i), err, all)
	}
	return out
}

// writeKeys returns the nodes that hold each key.
func (o *drill) writeKeys() map[string][]apitypes.Copy {
	holders, api := map[string][]apitypes.Copy{}, o.node(0).api(o.admin)
	for i := range 40 {
		key := fmt.Sprint("key", i)
		poll.Until(o.t, outageTimeout, func() error {
			status, body := ask(o.t.Context(), api, http.MethodPut, key, key)
			p, err := api.Locate(o.t.Context(), key, true)
			if holders[key] = p.Copies; err != nil || status/100 != 2 || slices.ContainsFunc(p.Copies, func(c apitypes.Copy) bool { return c.State != "value" }) {
				return fmt.Errorf("%s: %d %s, %+v, %v", key, status, body, p, err)
			}
			return nil
		})
	}
	return holders
}

// strike stops the cluster, damages etcd's files, and starts it. The disks are lost before that start, or after it.
func (o *drill) strike() {
	o.stopAll()
	for i, d := range o.Nodes {
		files, _ := filepath.Glob(filepath.Join(d.DataPath, "etcd", "member", []string{"wal/*.wal", "snap/db"}[i%2]))
		if o.nodes[i] != 'D' {
			continue
		}
		f, err := os.OpenFile(files[0], os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteAt(bytes.Repeat([]byte("U"), []int{8, 16 << 10}[i%2]), []int64{600, 0}[i%2])
			err = errors.Join(err, f.Close())
		}
		if err != nil {
			o.t.Fatal(err)
		}
	}
	for i := range o.Nodes {
		if !o.restarted || o.nodes[i] != 'L' {
			o.relaunch(i)
		}
	}
	for _, d := range o.Nodes {
		if !o.restarted {
			rig.Within(o.t, formTimeout, d.AwaitReady)
		}
	}
	for i, d := range o.Nodes {
		if o.nodes[i] == 'L' {
			d.Kill()
			if err := os.RemoveAll(d.DataPath); err != nil {
				o.t.Fatal(err)
			}
		}
	}
}

func (o *drill) relaunch(i int) {
	o.node(i).launchCommand(map[bool]string{false: "estorajed ", true: "estorajed -config " + o.node(i).settingsOf()}[o.fromInit])
}

// stopAll returns the nodes that have run.
func (o *drill) stopAll() (stopped []int) {
	for i, d := range o.Nodes {
		if d.Running() {
			o.node(i).stop()
			stopped = append(stopped, i)
		}
	}
	return stopped
}

func (o *drill) survivor() int { return strings.IndexAny(o.nodes, "Do") }

func (o *drill) indexOf(name string) int {
	return slices.IndexFunc(o.Nodes, func(d *harness.Daemon) bool { return filepath.Base(d.DataPath) == name })
}

var (
	advisedCommand = regexp.MustCompile(`(?m)^(.*)\n    (?:sudo )?estorajed (.*)|^(.*)see what 'estorajed (rescue[^']*)' says here`)
	otherFindings  = regexp.MustCompile(`(?m)^.*\[(?:copies_missing|small_cluster|disk_\w+)\b.*\]\n(?:  .*\n)+`)
	advisedNode    = regexp.MustCompile(`run this on (node_\d)`)
	confirmation   = regexp.MustCompile(`run: estorajed (forget .* -yes)`)
)

// followAdvice runs the first command that status prints for a lost node or etcd, and returns false if the cluster has
// settled instead. Like a person, it acts only on what it has read a few times.
func (o *drill) followAdvice() bool {
	var advice []string
	last, times := "", 0
	poll.Until(o.t, 4*formTimeout, func() error {
		_, out, _ := o.command(o.survivor(), "status")
		if advice = advisedCommand.FindStringSubmatch(otherFindings.ReplaceAllString(out, "")); advice == nil {
			running := len(slices.DeleteFunc(slices.Clone(o.Nodes), func(d *harness.Daemon) bool { return !d.Running() }))
			if err := o.checkSettled(running, running-1+running%2); err != nil {
				return fmt.Errorf("%w; status advises nothing:\n%s", err, out)
			}
			return nil
		}
		if times++; advice[2]+advice[4] != last {
			last, times = advice[2]+advice[4], 1
		}
		if times < 4 {
			return fmt.Errorf("the advice keeps changing:\n%s", out)
		}
		return nil
	})
	if advice == nil {
		return false
	}
	at, words := o.survivor(), strings.Fields(last)
	if named := advisedNode.FindStringSubmatch(advice[1]); named != nil {
		at = o.indexOf(named[1])
	}
	o.t.Logf("at %s: %s", harness.NodeName(at), last)
	for _, word := range words {
		if i := o.indexOf(word); i >= 0 && o.nodes[i] != 'L' {
			o.t.Fatalf("the advice gives up the keys of %s: %s", word, advice[0])
		}
	}
	o.carryOut(at, words)
	return true
}

func (o *drill) carryOut(at int, words []string) {
	switch {
	case slices.Contains(words, "-rejoin"):
		o.node(at).stop()
		o.must(at, words...)
		o.relaunch(at)
		rig.Within(o.t, formTimeout, o.Nodes[at].AwaitReady)
	case words[0] == "rescue":
		o.rescue(at, words)
	case words[0] == "forget":
		var confirmed []string
		poll.UntilTrue(o.t, 2*formTimeout, "forget says what would be lost", func() bool {
			_, out, _ := o.command(at, words...)
			confirmed = confirmation.FindStringSubmatch(out)
			return confirmed != nil
		})
		poll.Until(o.t, formTimeout, func() error { _, _, err := o.command(at, strings.Fields(confirmed[1])...); return err })
	case words[0] == "invite":
		o.node(o.indexOf(words[1])).launchCommand(o.must(at, words...))
		rig.Within(o.t, 2*formTimeout, o.Nodes[o.indexOf(words[1])].AwaitReady)
	case words[0] == "-name":
		n := o.node(o.indexOf(words[1]))
		n.Wrap, n.Flags = nil, slices.Concat(o.settings, words)
		rig.Start(o.t, n)
	default:
		o.must(at, words...)
	}
}

func (o *drill) rescue(at int, words []string) {
	survivors := o.stopAll()
	if _, out, err := o.command(at, words...); err == nil || !strings.Contains(out, "repeat the command with -yes") {
		o.t.Fatalf("%v: %v: %s", words, err, out)
	}
	out := o.must(at, append(words, "-yes")...)
	if len(words) > 1 && !strings.Contains(out, "A token that was revoked later works again") {
		o.t.Errorf("rescue does not warn of revived tokens: %s", out)
	}
	for _, i := range survivors {
		if i != at {
			o.must(i, strings.Fields(advisedCommand.FindStringSubmatch(out)[2])...)
		}
		o.relaunch(i)
	}
	for _, i := range survivors {
		rig.Within(o.t, formTimeout, o.Nodes[i].AwaitReady)
	}
}

func (o *drill) checkNode(i int, holders map[string][]apitypes.Copy) {
	if status, body := ask(o.t.Context(), o.node(i).api(o.leaked), http.MethodGet, "key0", ""); status != http.StatusUnauthorized {
		o.t.Errorf("at %s, the revoked token gets %d %s", harness.NodeName(i), status, body)
	}
	api := o.node(i).api(o.admin)
	for key, copies := range holders {
		isLeft := slices.ContainsFunc(copies, func(c apitypes.Copy) bool { return o.nodes[o.indexOf(c.Node)] != 'L' })
		if status, body := ask(o.t.Context(), api, http.MethodGet, key, ""); isLeft && body != key {
			o.t.Errorf("at %s, %s of %+v gives %d %s", harness.NodeName(i), key, copies, status, body)
		}
	}
}
