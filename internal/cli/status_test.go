package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const threeNodes = `{"cluster":"c","node":"node_1","epoch":4,"partitions":1024,"replicas":3,"degraded_partitions":1024,
	"verdict":"All keys can be served; 1024 of 1024 partitions are missing a copy","members":[
	{"name":"node_2","address":"ADDRESS","state":"down","down_seconds":61,"partitions":1024},
	{"name":"node_1","address":"ADDRESS","state":"serving","ready":true,"partitions":1024,"expected_partitions":1024,"version":"v1\u001b[2J",
	 "storage":{"keys":12,"bytes":2097152,"free_bytes":80,"size_bytes":100},"requests_total":7}],
	"etcd":{"voters":[{"name":"node_1","healthy":true,"leader":true},{"name":"node_2"}]},
	"repair":{"peers":[{"name":"node_2","owed_keys":3}]}}`

func TestStatusHasOneRowPerNode(t *testing.T) {
	port := startFakeNode(t, map[string]string{"/_cluster_status": threeNodes})
	code, stdout, errs := runCommand(t, port, "status")
	if code != exitSuccess {
		t.Fatalf("exit code %d: %s", code, errs)
	}
	for _, want := range []string{
		"1 of 2 nodes serve. All keys can be served; 1024 of 1024 partitions are missing a copy.",
		"node_1  serving         1024        1024      12    2 MiB  80 %       0           -         -    -          -   v1 [2J",
		"node_2  down for 1m1s   1024        -         -     -      -          -           -         -    3 keys",
		"etcd: 1 of 2 voters are healthy (node_1), node_1 leads. Not healthy: node_2.",
	} {
		if !strings.Contains(strings.Join(strings.Fields(stdout), " "), strings.Join(strings.Fields(want), " ")) {
			t.Errorf("%q is missing in\n%s", want, stdout)
		}
	}
	_, stdout, _ = runCommand(t, port, "status", "-json")
	var parsed struct {
		Members []struct {
			Name   string
			Missed int `json:"missed_keys"`
		}
	}
	if err := json.Unmarshal([]byte(stdout), &parsed); err != nil || len(parsed.Members) != 2 || parsed.Members[1].Missed != 3 {
		t.Errorf("status -json gave %+v, %v; want two members, the second with 3 missed keys", parsed, err)
	}
}

func TestStatusOnABadDay(t *testing.T) {
	for _, tc := range []struct{ name, status, want string }{
		{
			"a disk is being refilled", `{"node":"n1","tokens":"ab","epoch":9,"partitions":64,"replicas":3,"configured_replicas":3,"degraded_partitions":48,
			"verdict":"All keys can be served; 48 are missing","outlook":"The copies will be back in about 1m30s","zone_risk":"zone east is vital",
			"members":[{"name":"n1","state":"serving","ready":true,"partitions":64,"weight":1,"zone":"east","version":"v2"},
				{"name":"n3","address":"ADDRESS","state":"serving","ready":true,"partitions":32,"incomplete_partitions":16,"weight":2.5,"version":"v2"}],
			"rebalance":{"partitions_left":48,"partitions_done":16,"expected_seconds":90,"transfers":[
				{"from":"the former n3","to":"n3","partitions":32,"reason":"it is gone"},{"to":"n3","partitions":16,"reason":"it lacks keys","waits":"n1 is slow"}]},
			"etcd":{"voters":[{"name":"n1","healthy":true,"leader":true},{"name":"n3","former":true}]}}`,
			`2 of 2 nodes serve. All keys can be served; 48 are missing.
The cluster may not survive one more failure.
The copies will be back in about 1m30s.

Warning: some keys lack a copy. [copies_missing]
  There is nothing to do but wait: the nodes restore the missing copies by themselves.
Warning: too few zones: zone east is vital. [too_few_zones]
  Spread the nodes over three zones or more, and keep three copies or more of each key.

NODE  STATE    PARTITIONS  EXPECTED  KEYS  DATA  DISK FREE  REQUESTS/S  ERRORS/S  P99  TO REPAIR      UP  VERSION  ZONE  WEIGHT
n1    serving  64          -         -     -     -          -           -         -    -              -   v2       east  1
n3    serving  32          -         -     -     -          -           -         -    16 partitions  -   v2       -     2.5

etcd: 1 of 2 voters are healthy (n1), n1 leads. Not healthy: the former n3.
Ring: epoch 9, 64 partitions, 3 copies of each key.

Moves: [#######-----------------------] 16 of 64 partitions have arrived, about 1m30s to go.
  from the former n3 to n3  32 partitions  because it is gone
  to n3                     16 partitions  because it lacks keys; n1 is slow
`,
		},
		{
			"an older release tells of an outage twice", `{"unavailable_partitions":1,"verdict":"Trouble: too few","etcd":{"trouble":"too few; no quorum"}}`,
			"0 of 0 nodes serve. Trouble: too few.\n\nOutage: some keys are not served. [keys_unavailable]\n  Bring back the nodes that the verdict names.\nWarning: no quorum. [older_release]\n",
		},
		{
			"an index is being built", `{"verdict":"All keys can be served","failures_survived":1,"node":"n1","tokens":"ab","members":[{"name":"n1","ready":true,
			"storage":{"index":{"progress":0.429,"reason":"there is no index yet"}}}]}`,
			"1 of 1 nodes serve. All keys can be served.\nThe cluster survives the failure of 1 more node.\n\nNote: n1 takes no part in lists until its index of keys is built: 42 % done (there is no index yet).",
		},
		{
			"a node is open", `{"node":"n1","exposed":true,"members":[{"name":"n1","ready":true}],"verdict":"All keys can be served","failures_survived":2}`,
			"1 of 1 nodes serve. All keys can be served.\nThe cluster survives the failure of 2 more nodes.\n\nWarning: anyone who can reach n1 may read, write and delete all keys without a token. [open_node]\n",
		},
		{
			"a half-broken node comes first", `{"node":"n1","verdict":"All keys can be served","members":[{"name":"n3","state":"down"}],
			"faults":[{"cause":"cut","node":"n3","peers":["n1"],"text":"n1 cannot reach n3","next_step":"Check the firewalls."}]}`,
			"n1 cannot reach n3. 0 of 1 nodes serve. All keys can be served.\nThe cluster survives no failure of a node: that takes three copies of each key.\n\nWarning: n1 cannot reach n3. [cut]\n  Check the firewalls.\n\n",
		},
		{"all is well", `{"verdict":"All keys can be served","failures_survived":2}`, "0 of 0 nodes serve. All keys can be served.\nThe cluster survives the failure of 2 more nodes.\n\n"},
		{"an older release is not taken at its word", `{"node":"n1"}`, "0 of 0 nodes serve. n1 reports no trouble, but its release does not count lost copies"},
	} {
		o, err := fetchOverview(t.Context(), targetOf(t, fmt.Sprint("status -port ", startFakeNode(t, map[string]string{"/_cluster_status": tc.status}))), nil)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := writeOverview(&out, o); err != nil || !strings.HasPrefix(out.String(), tc.want) {
			t.Errorf("%s: error %v, output:\n%s\nwant it to begin with:\n%s", tc.name, err, out.String(), tc.want)
		}
	}
}

func TestStatusShowsMovesOfConnectedDecider(t *testing.T) {
	type peer struct {
		decider   string
		connected bool
	}
	for _, tc := range []struct {
		name  string
		peers [2]peer // n1 and n2; the command asks n3
		want  string
	}{
		{"the first node has lost etcd", [2]peer{{"n1", false}, {"n2", true}}, "n2"},
		{"the second node has lost etcd", [2]peer{{"n1", true}, {"n2", false}}, "n1"},
		{"the first of two connected deciders wins", [2]peer{{"n1", true}, {"n2", true}}, "n1"},
		{"no node has taken over yet", [2]peer{{"n1", false}, {"n1", true}}, "n1"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var members []string
			for i, p := range tc.peers {
				port := startFakeNode(t, map[string]string{"/_cluster_status": fmt.Sprintf(
					`{"node":"n%d","moves":["seen by n%[1]d"],"rebalance":{"decides":%q},"etcd":{"connected":%t}}`,
					i+1, p.decider, p.connected)})
				members = append(members, fmt.Sprintf(`{"name":"n%d","address":"127.0.0.1:%d"}`, i+1, port))
			}
			port := startFakeNode(t, map[string]string{"/_cluster_status": `{"node":"n3","members":[` + strings.Join(members, ",") + `]}`})
			o, err := fetchOverview(t.Context(), targetOf(t, fmt.Sprint("status -port ", port)), nil)
			if err != nil {
				t.Fatal(err)
			}
			if want := []string{"seen by " + tc.want}; !slices.Equal(o.Moves, want) {
				t.Errorf("the moves are %q, want %q", o.Moves, want)
			}
		})
	}
}
