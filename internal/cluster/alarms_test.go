package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const soundValue = "a value with all its bits"

// damagedCluster runs n voters that compare their hashes often. One bit of the key's value is flipped on the last one's
// disk. If outdated is set, the key has a newer value by now.
func damagedCluster(t *testing.T, n int, key string, outdated bool) (nodes []*node, damagedID uint64) {
	t.Helper()
	nodes = newNodes(t, n)
	for _, n := range nodes {
		n.self.EtcdPeerPort = n.config.PeerPort // without it, the autopilot takes the node for an old release
	}
	return nodes, runDamaged(t, nodes, key, outdated)
}

func runDamaged(t *testing.T, nodes []*node, key string, outdated bool) (damagedID uint64) {
	t.Helper()
	for _, n := range nodes {
		n.config.HashCheckPeriod = 200 * time.Millisecond
	}
	formCluster(t, nodes)
	for _, n := range nodes {
		n.run()
	}
	waitConnected(t, nodes...)
	victim := nodes[len(nodes)-1]
	client := etcdClient(t, []*node{victim})
	put := func(value string) {
		poll.UntilTrue(t, waitTimeout, "the victim has applied a write", func() bool {
			r, err := client.Put(t.Context(), key, value)
			if err == nil {
				damagedID = r.Header.MemberId
			}
			return err == nil
		})
	}
	put(soundValue)
	victim.stop()
	name := filepath.Join(victim.config.Dir, "member", "snap", "db")
	content, err := os.ReadFile(name)
	if err != nil || !bytes.Contains(content, []byte(soundValue)) {
		t.Fatalf("the value is not in %s: %v", name, err)
	}
	flipped := []byte(soundValue)
	flipped[0] ^= 2
	if err := os.WriteFile(name, bytes.ReplaceAll(content, []byte(soundValue), flipped), 0o600); err != nil {
		t.Fatal(err)
	}
	victim.restart()
	if !strings.HasPrefix(key, "/estorajed/agreed/") { // the nodes refuse a damaged cluster state
		waitConnected(t, nodes...)
	}
	if outdated {
		put("newer")
	}
	return damagedID
}

func compact(t *testing.T, nodes []*node) {
	t.Helper()
	client := etcdClient(t, nodes)
	poll.UntilTrue(t, waitTimeout, "etcd has compacted", func() bool {
		r, err := client.Put(t.Context(), "other", "")
		if err == nil {
			_, err = client.Compact(t.Context(), r.Header.Revision)
		}
		return err == nil || strings.Contains(err.Error(), "corrupt")
	})
}

func TestVoterWithAFlippedBitIsReplaced(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, key       string
		leads, compacts bool
	}{
		{"etcd's hash check finds it at a follower", "bit", false, true},
		{"etcd's hash check finds it at the leader", "bit", true, true},
		{"a node that reads the cluster state finds it", "/estorajed/agreed/bit", false, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			nodes, damagedID := damagedCluster(t, 3, tc.key, false)
			if anyVoter := etcdClient(t, nodes); tc.leads {
				poll.UntilTrue(t, waitTimeout, "the damaged voter leads", func() bool {
					_, err := anyVoter.MoveLeader(t.Context(), damagedID) // only the leader accepts this
					return err == nil
				})
			}
			if tc.compacts {
				compact(t, nodes)
			}
			client := etcdClient(t, nodes[:1])
			poll.UntilTrue(t, waitTimeout, "a new voter has taken the damaged one's place", func() bool {
				list, err := client.MemberList(t.Context())
				if err == nil && len(list.Members) < 2 {
					t.Fatalf("a sound voter was removed, too: %v", list.Members)
				}
				return err == nil && len(list.Members) == 3 && !slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.ID == damagedID || m.IsLearner })
			})
			for i, n := range nodes {
				client := etcdClient(t, nodes[i:i+1])
				poll.UntilTrue(t, waitTimeout, n.name+" has the sound value, and no problem", func() bool {
					r, err := client.Get(t.Context(), tc.key)
					return err == nil && string(r.Kvs[0].Value) == soundValue && n.instance.Status().Problem() == ""
				})
			}
			if _, err := client.Put(t.Context(), "other", "changed"); err != nil {
				t.Errorf("etcd takes no changes: %v", err)
			}
		})
	}
}

func TestDamagedVoterStaysUntilTheUpgradeIsFinished(t *testing.T) {
	t.Parallel()
	for name, key := range map[string]string{"etcd raises the alarm": "bit", "a node raises none": "/estorajed/agreed/bit"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := newNodes(t, 3)
			old := nodes[0]
			for _, n := range nodes[1:] {
				n.self.EtcdPeerPort = n.config.PeerPort
			}
			damagedID := runDamaged(t, nodes, key, false)
			const advice = "first release runs on node_1: finish the upgrade"
			if key == "bit" {
				compact(t, nodes)
				poll.UntilTrue(t, waitTimeout, "the leader waits", func() bool {
					return slices.ContainsFunc(nodes, func(n *node) bool {
						n.mu.Lock()
						defer n.mu.Unlock()
						return strings.Contains(strings.Join(n.logged, ""), advice)
					})
				})
			}
			poll.UntilTrue(t, waitTimeout, "the status says what to do", func() bool {
				return slices.ContainsFunc(nodes, func(n *node) bool { return strings.Contains(n.instance.Status().Problem(), advice) })
			})
			client := etcdClient(t, nodes[1:2])
			poll.UntilTrue(t, waitTimeout, "all voters are there, and only etcd has raised an alarm", func() bool {
				list, err := client.MemberList(t.Context())
				alarms, alarmErr := client.AlarmList(t.Context())
				return err == nil && alarmErr == nil && len(list.Members) == 3 && (len(alarms.Alarms) > 0) == (key == "bit")
			})
			old.stop()
			old.self.EtcdPeerPort = old.config.PeerPort
			old.restart()
			for _, n := range nodes[1:] {
				n.instance.Learn(old.instance.Announcement()) // as the peers' handshake does
			}
			poll.UntilTrue(t, waitTimeout, "a new voter has taken the damaged one's place", func() bool {
				list, err := client.MemberList(t.Context())
				return err == nil && len(list.Members) == 3 && !slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.ID == damagedID || m.IsLearner })
			})
		})
	}
}

func TestAlarmWithoutAMajorityStaysUntilRescue(t *testing.T) {
	t.Parallel()
	nodes, _ := damagedCluster(t, 2, "bit", false)
	compact(t, nodes)
	first := nodes[0]
	poll.UntilTrue(t, waitTimeout, "the leader has given up", func() bool {
		return slices.ContainsFunc(nodes, func(n *node) bool {
			n.mu.Lock()
			defer n.mu.Unlock()
			return strings.Contains(strings.Join(n.logged, ""), "no majority of the 2 voters has the same data")
		})
	})
	poll.UntilTrue(t, waitTimeout, "the status names the way out", func() bool {
		return strings.Contains(first.instance.Status().Problem(), "if the alarm stays, stop all nodes and run 'estorajed rescue'")
	})
	for _, n := range nodes {
		n.stop()
	}
	first.storedView, _ = first.storedView.Without(nil)
	if err := cluster.Rescue(t.Context(), first.config, first.storedView); err != nil {
		t.Fatal(err)
	}
	first.mustStart()
	first.run()
	poll.UntilTrue(t, waitTimeout, "the new etcd leads, without an alarm", func() bool {
		s := first.instance.Status()
		return s.HasLeader && s.Connected && len(s.Alarms) == 0
	})
}

func TestAlarmIsDisarmedIfTheDamageWasCompactedAway(t *testing.T) {
	t.Parallel()
	nodes, _ := damagedCluster(t, 2, "bit", true)
	compact(t, nodes)
	raiseAlarm(t, nodes, pb.AlarmType_CORRUPT)
	client := etcdClient(t, nodes)
	poll.UntilTrue(t, waitTimeout, "etcd takes changes again", func() bool {
		_, err := client.Put(t.Context(), "other", "changed")
		return err == nil
	})
}

func TestUnknownAlarmIsShown(t *testing.T) {
	t.Parallel()
	nodes := runCluster(t, 1)
	raiseAlarm(t, nodes, 7)
	poll.UntilTrue(t, waitTimeout, "the status shows the alarm", func() bool {
		return strings.Contains(nodes[0].instance.Status().Problem(), "the unknown alarm 7")
	})
}

func raiseAlarm(t *testing.T, nodes []*node, alarm pb.AlarmType) {
	t.Helper()
	client := pb.NewMaintenanceClient(etcdClient(t, nodes).ActiveConnection())
	poll.UntilTrue(t, waitTimeout, "the alarm is raised", func() bool {
		_, err := client.Alarm(t.Context(), &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: alarm})
		return err == nil
	})
}
