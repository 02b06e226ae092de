package cli

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

func randomRoster(random *rand.Rand) roster {
	names := []string{"a", "check", "node_1", "node_10", "ready", "10", "h1"}
	addresses := []string{"10.0.0.1:8000", "10.0.0.1:800", "110.0.0.1:8000", "h1:8000", "ah1:8000", "a:1", "10.0.0.3:8000"}
	r, order := roster{cluster: "c1"}, random.Perm(len(addresses))
	for i, name := range random.Perm(len(names))[:1+random.IntN(5)] {
		r.nodes = append(r.nodes, apitypes.Node{Name: names[name], Address: addresses[order[i]], Scheme: "https"})
	}
	return r
}

func TestUpdateEqualsANewPrintButKeepsEdits(t *testing.T) {
	random := rand.New(rand.NewPCG(seeds.First(t), 0))
	const edit = "        # my own line\n"
	for range 50 {
		old, next := printing{randomRoster(random), true, true, printedCAFile}, printing{randomRoster(random), true, true, printedCAFile}
		for what, fill := range map[string]func(printing) string{"nginx": printing.nginx, "haproxy": printing.haproxy, "prometheus": printing.prometheus} {
			text := edit + fill(old)
			if got, err := next.update(what, "", text, parseRoster(text)); err != nil || got != edit+fill(next) {
				t.Fatalf("%s from %q to %q: %v\n%s", what, old.line(), next.line(), err, cmp.Diff(edit+fill(next), got))
			}
		}
	}
}

func TestCaddyFollowsWithoutAChangeOfItsList(t *testing.T) {
	path := filepath.Join(t.TempDir(), "Caddyfile")
	cluster := func(hosts string) (p printing) {
		for host := range strings.FieldsSeq(hosts) {
			p.nodes = append(p.nodes, apitypes.Node{Name: "n", Address: host + ":8000", Scheme: "http"})
		}
		return p
	}
	text := cluster("a b c").caddy()
	for _, step := range []struct {
		hosts, slots string
		reloads      bool
	}{{"a b c", "a b c - -", true}, {"a b c [::1]", "a b c [::1] -", false}, {"c [::1] e", "e - c [::1] -", false}, {"c e f g h i", "e f c g h i - -", true}} {
		next, err := cluster(step.hosts).update("caddy", path, text, parseRoster(text))
		var slots []string
		for i := range strings.Count(next, ".host}") {
			slots = append(slots, slot(fmt.Sprint(path, slotFolder, "/", i+1)).address())
		}
		got := strings.NewReplacer(":8000", "", freeHost+":1", "-").Replace(strings.Join(slots, " "))
		if err != nil || got != step.slots || (caddyNodes.FindString(next) != caddyNodes.FindString(text)) != step.reloads {
			t.Fatalf("%+v: %v, the slots have %q, and the list is %s", step, err, got, caddyNodes.FindString(next))
		}
		text = next
	}
}

func TestOnlyTheSameClusterOrItsSuccessorIsFollowed(t *testing.T) {
	r := parseRoster("# estorajed cluster c1: a=https://h1:8000")
	at := func(host string, s apitypes.Status) int { return r.rank(sighting{url: url.URL{Host: host}, status: s}) }
	connected, successor := apitypes.Etcd{Connected: true}, &apitypes.Upkeep{RestoredFrom: "c1"}
	ranks := []int{
		at("h1:8000", apitypes.Status{Cluster: "c2", Etcd: connected}) + at("h1:8000", apitypes.Status{Cluster: "c1", Waiting: "for a majority"}) +
			at("h2:8000", apitypes.Status{Cluster: "c2", Upkeep: successor}),
		at("h1:8000", apitypes.Status{Cluster: "c2", Upkeep: successor, Etcd: connected}),
		at("h1:8000", apitypes.Status{Cluster: "c1"}),
		at("h2:8000", apitypes.Status{Cluster: "c1", Etcd: connected}),
	}
	if r = parseRoster("# estorajed cluster c2 from c1: a=https://h1:8000"); at("h1:8000", apitypes.Status{Cluster: "c3", Upkeep: successor}) == 0 {
		t.Error("a second recovery from the same backup is not followed")
	}
	if ranks[0] != 0 || !slices.IsSorted(ranks) || len(slices.Compact(ranks)) != 4 {
		t.Errorf("the ranks are %v, want them to rise from 0", ranks)
	}
}

func FuzzRoster(f *testing.F) {
	f.Add("x\n# estorajed cluster c1: a=https://[::1]:1 b=https://h:2\r\n\tserver a [::1]:1 check\n")
	f.Fuzz(func(t *testing.T, text string) {
		r := parseRoster(text)
		if r.nodes == nil {
			return
		}
		if again := parseRoster(r.line()); !reflect.DeepEqual(again, r) {
			t.Errorf("%q is read as %+v", r.line(), again)
		}
		_, _ = printing{roster: exampleNodes}.update("haproxy", "", text, r) // it must not panic
	})
}

func TestFailedCommandLeavesItsFileAlone(t *testing.T) {
	server := startServer(t, respond(http.StatusUnauthorized, `{"error":"no","code":"unauthorized"}`))
	for _, line := range []string{"print caddy -to", "print ca -to", "print nginx -update", "token t -metrics -to", "policy -to", "export", "secret"} {
		folder := t.TempDir()
		const works = "# estorajed cluster c1: a=http://127.0.0.1:1\n"
		if err := os.WriteFile(folder+"/file", []byte(works), 0o600); err != nil {
			t.Fatal(err)
		}
		code, _, stderr := runCommand(t, server, append(strings.Fields(line), folder+"/file")...)
		files, _ := os.ReadDir(folder)
		if text, _ := os.ReadFile(folder + "/file"); code == 0 || string(text) != works || len(files) != 1 || strings.Contains(stderr, "is not a flag") {
			t.Errorf("%s: exit code %d, %s; it has left %q in %d files", line, code, stderr, text, len(files))
		}
	}
}
