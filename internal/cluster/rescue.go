package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// The voters are the nodes that run etcd. If a majority of them lose their disks, etcd can never reach a quorum again.
// Rescue then creates a new etcd from the cluster state (the View) that one node has on disk. The other surviving nodes
// use the new etcd once their old etcd files are put aside (Rejoin).

const (
	rescueTimeout = time.Minute
	// RescueGap is how many node numbers and epochs a rescue skips. The lost etcd may have assigned numbers and epochs
	// that this node never saw. The gap keeps them from being reused.
	RescueGap = 1000
)

// Without returns the view without the named nodes, whose disks are lost. It also reports what data is lost with them.
func (v *View) Without(lost []string) (*View, ring.Loss) {
	var nodes []ring.NodeID
	after := *v
	after.Members, after.TableRevision = nil, 0
	for _, m := range v.Members {
		if slices.Contains(lost, m.Name) {
			nodes = append(nodes, m.Node)
			after.expel(m)
		} else {
			after.Members = append(after.Members, m)
		}
	}
	for _, name := range lost {
		after.Former, after.Forgotten = insertSorted(after.Former, name), insertSorted(after.Forgotten, name)
	}
	table, loss := v.dropCopies(nodes...)
	after.Table = &ring.Table{Epoch: v.Table.Epoch + RescueGap, Sets: slices.Clone(table.Sets)}
	for i := range after.Table.Sets {
		after.Table.Sets[i].Epoch = after.Table.Epoch // higher than any epoch that the lost etcd gave this set
	}
	after.Rescue = RescueID{after.Table.Epoch, time.Now().UnixNano()}
	return &after, loss
}

// Quorate reports whether the surviving voters still form a majority. If they do, all must be stopped for a rescue, or the
// old and the new etcd would run side by side. There is one exception: Quorate returns false if this node (selfName) is
// the cluster's only voter. The rescue replaces this node's etcd, so no old etcd is left to run.
func (v *View) Quorate(lost []string, selfName string) bool {
	survivors, others, total := 0, 0, 0
	for _, voter := range v.voters() {
		total++
		if slices.Contains(lost, voter.Name) {
			continue
		}
		survivors++
		if voter.Name != selfName {
			others++
		}
	}
	return survivors > total/2 && others > 0
}

// Rescue makes a new etcd in c.Dir, with this node as its only voter, and stores v in it. The old etcd's files are
// moved to a directory named member.lost.* in c.Dir.
func Rescue(ctx context.Context, c Config, v *View) error {
	ctx, cancel := context.WithTimeout(ctx, rescueTimeout)
	defer cancel()
	p, err := openPorts(ctx, c)
	if err != nil {
		return err
	}
	backup, err := putAside(c.Dir)
	if err != nil {
		p.close()
		return err
	}
	s := newServer(c, []Initial{{c.Name, c.Host, c.PeerPort}}, "", p, func(uint64) error { return nil })
	s.config.InitialClusterToken += backup // gives the new etcd a different cluster id from the old one
	s.start()
	defer s.stop()
	select {
	case <-s.up:
	case <-s.down:
		return s.currentState().err
	case <-ctx.Done():
		return fmt.Errorf("the new etcd does not start: %w", ctx.Err())
	}
	url := s.config.AdvertiseClientUrls[0].String()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, DialOptions: dialOptions(c.Network), Context: ctx})
	if err != nil {
		return err
	}
	defer client.Close()
	return putView(ctx, client, c.Name, memberID(uint64(s.currentState().etcd.Server.MemberID())), v)
}

// Rejoin puts the etcd files of a stopped node aside. The node then uses the other voters' etcd, and is made a voter anew.
func Rejoin(c Config) error {
	_, err := putAside(c.Dir)
	return err
}

// putAside moves etcd's files, if there are any, to a new folder in dir.
func putAside(dir string) (backup string, err error) {
	backup = filepath.Join(dir, "member.lost."+strconv.FormatInt(time.Now().UnixNano(), 36))
	if err = os.Rename(filepath.Join(dir, "member"), backup); errors.Is(err, os.ErrNotExist) {
		return backup, nil
	} else if err != nil {
		return backup, err
	}
	return backup, syncFile(dir)
}

// checkSuperseded stops this node if it has the files of an etcd that another node's rescue has replaced. Two etcds would
// make different rings under one epoch.
func (c *Cluster) checkSuperseded(v *View, theirs RescueID) {
	if c.localEtcd() == nil || v.Table == nil || c.config.OnSuperseded == nil {
		return
	}
	isOlder := cmp.Or(cmp.Compare(v.Rescue.Epoch, theirs.Epoch), cmp.Compare(v.Rescue.Time, theirs.Time)) < 0
	if isOlder && (v.Rescue.Epoch != 0 || v.Table.Epoch < theirs.Epoch) { // an older release stores no rescue in its view
		c.config.OnSuperseded(refuse("'estorajed rescue' has rebuilt etcd on another node, so the etcd of %s must not run: "+
			"on all nodes but that one, run 'estorajed rescue -rejoin -yes', and start them again; no key is lost", c.config.Name))
	}
}

// putView writes the whole view to etcd. selfID is this node's member id in etcd.
func putView(ctx context.Context, client *clientv3.Client, name, selfID string, v *View) error {
	table, err := v.Table.Encode()
	if err != nil {
		return err
	}
	var founders []string
	maxNode := ring.NodeID(0)
	for i := range v.Members {
		m := &v.Members[i]
		if m.VoterID = noVote; m.Name == name {
			m.VoterID = selfID
		}
		if !m.Joined {
			founders = append(founders, m.Name)
		}
		maxNode = max(maxNode, m.Node)
	}
	for _, s := range v.Table.Sets {
		for node := range s.Members() {
			maxNode = max(maxNode, node)
		}
	}
	for _, node := range v.Expelled {
		maxNode = max(maxNode, node)
	}
	changes := []clientv3.Op{
		clientv3.OpPut(settingsKey, mustMarshal(v.Settings)), clientv3.OpPut(initialKey, mustMarshal(founders)), clientv3.OpPut(tableKey, string(table)),
		clientv3.OpPut(numberKey, strconv.FormatUint(uint64(maxNode)+RescueGap, 10)), clientv3.OpPut(formerKey, mustMarshal(v.Former)),
		clientv3.OpPut(rescuedKey, mustMarshal(v.Table.Epoch)), clientv3.OpPut(rescueKey, mustMarshal(v.Rescue)),
		clientv3.OpPut(upkeepKey, mustMarshal(v.Upkeep)),
	}
	changes = append(changes, v.putExpelled()...)
	for _, m := range v.Members {
		changes = append(changes, clientv3.OpPut(memberPrefix+m.Name, mustMarshal(m)))
	}
	for batch := range slices.Chunk(changes, maxTxnOps) {
		if _, err := client.Txn(ctx).Then(batch...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

const maxTxnOps = 100 // operations per transaction; etcd allows up to 128
