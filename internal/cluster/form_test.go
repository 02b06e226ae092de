package cluster

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// racingKV runs rival once, between a node's read of the state and the transaction that is based on it.
type racingKV struct {
	clientv3.KV
	rival func()
}

func (kv *racingKV) Txn(ctx context.Context) clientv3.Txn {
	if rival := kv.rival; rival != nil {
		kv.rival = nil
		rival()
	}
	return kv.KV.Txn(ctx)
}

// newFounder returns a node that is about to form a cluster of the nodes a and b, as a client of the given voters.
func newFounder(t *testing.T, voters []Voter, name, directory string) (*Cluster, *clientv3.Client) {
	t.Helper()
	c := &Cluster{monitor: newVoterMonitor(nil), log: zap.NewNop(), config: Config{
		Name: name, Initial: []Initial{{Name: "a"}, {Name: "b"}},
		Self:   Member{Name: name, Directory: directory, Weight: 1},
		Wanted: Settings{Cluster: directory, Partitions: 16, Replicas: 3, MaxVoters: 5},
	}}
	t.Cleanup(c.Stop)
	c.monitor.setVoters(voters)
	etcd, err := c.etcdClient()
	if err != nil {
		t.Fatal(err)
	}
	return c, etcd
}

// formOrWait repeats tryForm until the node is a member, is refused, or waits for another node.
func formOrWait(t *testing.T, c *Cluster) (err error) {
	t.Helper()
	poll.UntilTrue(t, time.Minute, c.config.Name+" gets as far as it can", func() bool {
		_, _, err = c.tryForm(t.Context())
		var refusal *RefusalError
		return err == nil || errors.Is(err, errWaiting) || errors.As(err, &refusal)
	})
	return err
}

// A node whose transaction comes second must be judged like a node that starts later.
func TestNodeThatLosesARaceIsStillChecked(t *testing.T) {
	t.Parallel()
	const invalid = `{"cluster":"c","hash_seed":1,"partitions":131072,"replicas":3,"max_voters":5}`
	for _, tc := range []struct {
		name          string
		stored, rival string // the settings that etcd holds at first; the name of the node that comes first
		change        func(*Config)
		want          string
	}{
		{"other flags", "", "a", func(c *Config) { c.Wanted.Partitions = 32 }, "-partitions is 32 here, but 16"},
		{"other flags, after invalid settings", invalid, "a", func(c *Config) { c.Wanted.Replicas = 2 }, "-replicas is 2 here, but 3"},
		{"another list", "", "a", func(c *Config) { c.Initial = append(c.Initial, Initial{Name: "c"}) }, "not the list that this cluster was created with"},
		{"data of another cluster", "", "a", func(c *Config) { c.Self.Node = 1 }, "the data directory of b belongs to the cluster"},
		{"the same name", strings.Replace(invalid, "131072", "16", 1), "b", func(*Config) {}, "b is registered with a different data directory"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			_, voters := startVoters(t, func(*embed.Config, *Voter) {})
			loser, etcd := newFounder(t, voters, "b", "loser")
			tc.change(&loser.config)
			if tc.stored != "" {
				poll.UntilTrue(t, time.Minute, "etcd takes the settings", func() bool {
					return loser.commit(t.Context(), etcd, nil, clientv3.OpPut(settingsKey, tc.stored), clientv3.OpPut(initialKey, `["a","b"]`), clientv3.OpPut(numberKey, "0")) == nil
				})
			}
			etcd.KV = &racingKV{etcd.KV, func() {
				for _, name := range []string{"a", tc.rival} {
					rival, _ := newFounder(t, voters, name, "rival "+name)
					if err := formOrWait(t, rival); err != nil && !errors.Is(err, errWaiting) {
						t.Errorf("%s: %v", name, err)
					}
				}
			}}
			if err := formOrWait(t, loser); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("got %v, want a refusal with %q", err, tc.want)
			}
			poll.UntilTrue(t, time.Minute, "etcd answers", func() bool {
				snap, _, err := loser.readSnapshot(t.Context(), etcd)
				if m, _, _ := snap.member("b"); m.Directory == "loser" {
					t.Errorf("the node is registered: %+v", m)
				}
				return err == nil
			})
		})
	}
}
