package cluster_test

import (
	"errors"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestProblemNamesTheRemedy(t *testing.T) {
	voters := []cluster.Voter{{Name: "a", Healthy: true}, {Name: "b"}, {Name: "c"}}
	for _, tc := range []struct {
		name   string
		status cluster.Status
		want   []string // substrings of Problem(); nil if it must be empty
	}{
		{"all is well", cluster.Status{Connected: true, HasLeader: true, Voters: voters}, nil},
		{"no status is known yet", cluster.Status{}, nil},
		{"no quorum", cluster.Status{Voters: voters, LastError: errors.New("x")}, []string{"1 of 3 voters", "unhealthy: b, c", "start the unhealthy voters", "members and ring do not change"}},
		{"no leader yet", cluster.Status{Voters: voters, Starting: true}, []string{"etcd is starting; members and ring do not change"}},
		{"the node's etcd has failed for good", cluster.Status{Connected: true, HasLeader: true, Failed: errors.New("the disk is gone"), FailedPermanently: true}, []string{"the disk is gone", "start the node again", "members and ring do not change"}},
		{"etcd is full", cluster.Status{Connected: true, HasLeader: true, Alarms: []cluster.Alarm{{Type: "NOSPACE"}}}, []string{"quota", "frees space"}},
		{"a voter is damaged", cluster.Status{Connected: true, HasLeader: true, Alarms: []cluster.Alarm{{Type: "CORRUPT", Voter: "node_2"}}}, []string{"CORRUPT for node_2", "replaces that voter"}},
		{"the watch is lost", cluster.Status{HasLeader: true, LastError: errors.New("x")}, []string{"(x)", "network"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := tc.status.Problem()
			if (got == "") != (tc.want == nil) {
				t.Errorf("Problem() = %q; want it empty: %v", got, tc.want == nil)
			}
			for _, want := range tc.want {
				if !strings.Contains(got, want) {
					t.Errorf("Problem() = %q, want it to contain %q", got, want)
				}
			}
		})
	}
}

// TestFullEtcdCompactsItself overwrites one key until etcd reaches its quota and accepts nothing more.
func TestFullEtcdCompactsItself(t *testing.T) {
	t.Parallel()
	t.Run("with all voters", func(t *testing.T) { t.Parallel(); testQuotaRecovery(t, 3) })
	t.Run("with a voter down", func(t *testing.T) { t.Parallel(); testQuotaRecovery(t, 2) })
}

// testQuotaRecovery fills the etcd of a three-node cluster and checks that it recovers. Only the first numRunning nodes
// stay up.
func testQuotaRecovery(t *testing.T, numRunning int) {
	nodes := newNodes(t, 3)
	for _, n := range nodes {
		n.config.Quota = 4 << 20
	}
	formCluster(t, nodes)
	for _, n := range nodes {
		n.run()
	}
	waitConnected(t, nodes...)
	client := etcdClient(t, nodes)
	for _, n := range nodes[numRunning:] {
		n.stop()
	}
	nodes = nodes[:numRunning]
	value := strings.Repeat("x", 200<<10)
	full := func() bool {
		_, err := client.Put(t.Context(), "/elsewhere", value)
		return err != nil && strings.Contains(err.Error(), "space exceeded")
	}
	poll.UntilTrue(t, waitTimeout, "etcd is full", full)
	poll.UntilTrue(t, waitTimeout, "a node reports that etcd is full", func() bool { return nodes[0].instance.Status().Full || nodes[1].instance.Status().Full })
	poll.UntilTrue(t, waitTimeout, "etcd accepts writes again", func() bool {
		_, err := client.Put(t.Context(), "/elsewhere", "y")
		return err == nil
	})
	for _, n := range nodes {
		poll.UntilTrue(t, waitTimeout, n.name+" reports a small database and no problem", func() bool { return n.instance.Status().Problem() == "" && n.instance.Status().Size < 2<<20 })
	}
	if r, err := client.Get(t.Context(), "/estorajed/agreed", clientv3.WithPrefix()); err != nil || len(r.Kvs) == 0 {
		t.Errorf("the cluster state is missing from etcd after the compaction: %v", err)
	}
}
