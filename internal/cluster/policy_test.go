package cluster_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/cluster"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A lastPolicy implements cluster.Policy.
type lastPolicy struct{ record atomic.Pointer[[]byte] }

func (p *lastPolicy) Held() bool { return true }

func (p *lastPolicy) Learn(record []byte) { p.record.Store(&record) }

// A voter that was down meanwhile gets a copy of the database.
func TestManyChangesOfThePolicyLeaveLittleBehind(t *testing.T) {
	t.Parallel()
	const changes, size = 400, 64 << 10
	nodes := newNodes(t, 3)
	for _, n := range nodes {
		n.config.Policy = &lastPolicy{}
	}
	formCluster(t, nodes)
	for _, n := range nodes {
		n.run()
	}
	waitConnected(t, nodes...)
	nodes[2].stop()
	var record []byte
	for i := range changes {
		record = fmt.Appendf(nil, "%*d", size, i)
		poll.Until(t, waitTimeout, func() error {
			return nodes[0].instance.UpdatePolicy(t.Context(), func([]byte, []cluster.Member) ([]byte, error) { return record, nil })
		})
	}
	if got := nodes[0].instance.Status().Size; got > changes*size/2 {
		t.Errorf("the database has %d MiB after changes of %d MiB", got>>20, changes*size>>20)
	}
	nodes[2].mustStart()
	nodes[2].run()
	own := etcdClient(t, nodes[2:])
	poll.UntilTrue(t, waitTimeout, "the voter has caught up", func() bool {
		r, err := own.Get(t.Context(), "/estorajed/agreed/policy", clientv3.WithSerializable())
		return err == nil && len(r.Kvs) == 1 && bytes.Equal(r.Kvs[0].Value, record)
	})
	if snapshots, _ := filepath.Glob(filepath.Join(nodes[0].config.Dir, "member", "snap", "*.snap")); len(snapshots) == 0 {
		t.Error("etcd has made no snapshot, so it keeps its whole log")
	}
}
