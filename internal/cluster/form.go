package cluster

import (
	"context"
	"errors"
	"math"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Form makes this node a member of a new cluster or, if Config.Join is set, of an existing one. It returns once the
// settings are agreed on, all nodes of Config.Initial have registered, and the first ring table exists. If Form is
// interrupted at any point, it is safe to call it again after a restart. Cluster.Waiting reports the progress. Errors:
// ctx.Err(), *RefusalError, ErrLocalName, and any error that prevents the first start of this node's etcd.
func (c *Cluster) Form(ctx context.Context) (View, Member, error) {
	if c.survey != nil {
		defer c.bootstrap.close()
		if err := c.decide(ctx); err != nil {
			return View{}, Member{}, err
		}
	} else if c.bootstrap != nil {
		if err := c.meetVoters(ctx); err != nil {
			return View{}, Member{}, err
		}
		c.bootstrap.close()
	}
	c.announcer.close()
	c.localEtcd().start()
	client := c.config.newVoterClient()
	for {
		etcdErr, permanent := c.etcdFailure()
		if permanent {
			return View{}, Member{}, etcdErr
		}
		if len(c.monitor.urls()) == 0 {
			c.findVoters(ctx, client)
		} else if c.config.isJoining() && !c.monitor.hasLeader() {
			c.discoverVoters(ctx, client) // a voter that has just moved may have given its old client address
		}
		c.trustOwnEtcd()
		c.monitor.poll(ctx)
		view, self, err := c.tryForm(ctx)
		var refusal *RefusalError
		switch {
		case err == nil:
			c.setView(view)
			c.setWaiting("")
			return view, self, nil
		case errors.As(err, &refusal), errors.Is(err, ErrLocalName):
			return View{}, Member{}, err
		}
		if err := c.checkJoinedExists(ctx); err != nil {
			return View{}, Member{}, err
		}
		if etcdErr != nil {
			c.setWaiting("waiting for this node's etcd, which keeps failing and restarting: %v", etcdErr)
		}
		if err := sleep.For(ctx, retryDelay); err != nil {
			return View{}, Member{}, err
		}
	}
}

// findVoters gives c.monitor an initial list of voters (nodes that run etcd) to poll. If this node is a voter, the list
// holds only its own etcd. Otherwise findVoters asks the nodes in Config.Initial.
func (c *Cluster) findVoters(ctx context.Context, client *http.Client) {
	if c.localEtcd() != nil {
		c.monitor.setVoters([]Voter{{Name: c.config.Name, URL: c.ownURL()}})
		return
	}
	unreachable := c.discoverVoters(ctx, client)
	if c.config.isJoining() && len(c.monitor.urls()) > 0 {
		return
	}
	if c.config.isJoining() {
		c.setWaiting("waiting for a node that runs etcd: start the cluster, or add a member of etcd to -initialCluster ('estorajed status' shows etcd's members); %s", strings.Join(unreachable, "; "))
		return
	}
	if len(unreachable) == len(c.voters) {
		c.setWaiting("waiting for a voter to start: %s", strings.Join(unreachable, "; "))
	} else {
		c.setWaiting("waiting for the voters %s to start", strings.Join(names(c.voters), ", "))
	}
}

// ownURL is where this node's etcd serves clients.
func (c *Cluster) ownURL() string {
	return "http://" + net.JoinHostPort(c.config.Host, strconv.Itoa(c.config.ClientPort))
}

// errWaiting means that the cluster cannot be formed yet. Cluster.Waiting returns the reason.
var errWaiting = errors.New("still waiting for other nodes")

// tryForm runs the steps that form a cluster, and stops at the first that cannot complete yet. Each step is idempotent.
// Another node's transaction may come first, so the outcome of a step is judged by a new read.
func (c *Cluster) tryForm(ctx context.Context) (View, Member, error) {
	etcd, err := c.etcdClient()
	if err != nil {
		return View{}, Member{}, err
	}
	snap, header, err := c.readSnapshot(ctx, etcd)
	if err != nil {
		c.setWaiting("waiting for %s", c.describeOutage(err))
		return View{}, Member{}, err
	}
	if snap[settingsKey] != nil && c.checkSettings(snap) == nil {
		c.monitor.setClusterID(header.ClusterId)
	}
	for _, step := range []func(context.Context, *clientv3.Client, keySnapshot) (bool, error){c.propose, c.agree, c.register, c.plan} {
		changed, err := step(ctx, etcd, snap)
		if err != nil {
			return View{}, Member{}, err
		}
		if changed {
			if snap, _, err = c.readSnapshot(ctx, etcd); err != nil {
				return View{}, Member{}, err
			}
		}
	}
	view, err := snap.view()
	if err != nil {
		return View{}, Member{}, err
	}
	c.learnPolicy(snap)
	self, _, err := snap.member(c.config.Name)
	if err == nil && self.Directory != c.config.Self.Directory {
		err = errConflict // another node has registered at the same time, perhaps under this name
	}
	return view, self, err
}

// propose stores this node's settings if etcd holds none yet. The proposal also sets the counter of node numbers
// (numberKey), normally to 0. If this node has a number from an earlier standalone run, the counter starts at that
// number, so that other nodes get higher ones.
func (c *Cluster) propose(ctx context.Context, etcd *clientv3.Client, snap keySnapshot) (changed bool, err error) {
	if s, err := snap.settings(); err == nil && s.validate() != nil && snap[tableKey] == nil && !c.config.isJoining() {
		return true, c.replaceSettings(ctx, etcd, snap)
	}
	if snap[settingsKey] != nil {
		return false, nil
	}
	if c.config.isJoining() {
		c.setWaiting("waiting for %s to form the cluster that this node joins", strings.Join(names(c.voters), ", "))
		return false, errWaiting
	}
	number := strconv.FormatUint(uint64(c.config.Self.Node), 10)
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	changes := []clientv3.Op{
		clientv3.OpPut(settingsKey, mustMarshal(c.config.Wanted)),
		clientv3.OpPut(initialKey, mustMarshal(names(c.config.Initial))),
		clientv3.OpPut(numberKey, number),
	}
	if c.config.Auto != nil {
		changes = append(changes, clientv3.OpPut(policyKey, string(c.config.Auto.Policy)))
	}
	_, err = etcd.Txn(ctx).If(absent(settingsKey)).Then(changes...).Commit()
	return true, err // if another node proposed first, that node's settings apply
}

// replaceSettings replaces stored settings that allow no valid ring. A node of an earlier release could propose such
// settings and then wait forever. Replacing the settings is safe, because no ring table was ever built from them.
func (c *Cluster) replaceSettings(ctx context.Context, etcd *clientv3.Client, snap keySnapshot) error {
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	_, err := etcd.Txn(ctx).If(snap.keyUnchanged(settingsKey), absent(tableKey)).Then(clientv3.OpPut(settingsKey, mustMarshal(c.config.Wanted))).Commit()
	return err // if another node proposed first, that node's settings apply
}

// agree refuses this node unless it fits the stored settings, whoever proposed them.
func (c *Cluster) agree(_ context.Context, _ *clientv3.Client, snap keySnapshot) (changed bool, err error) {
	return false, c.checkSettings(snap)
}

// checkSettings checks this node's flags and data directory against the settings that exist already.
func (c *Cluster) checkSettings(snap keySnapshot) error {
	s, err := snap.settings()
	if err != nil {
		return err
	}
	if err := s.checkFlags(c.config.Wanted); err != nil {
		return err
	}
	if c.config.Self.Node != 0 && s.Cluster != c.config.Wanted.Cluster {
		return refuse("the data directory of %s belongs to the cluster %s, but the nodes in -initialCluster form the cluster %s: give an empty directory, or start this node in its original cluster", c.config.Name, c.config.Wanted.Cluster, s.Cluster)
	}
	if c.config.isJoining() {
		return c.checkJoinTarget(snap)
	}
	var founders []string
	if err := snap.decode(initialKey, &founders); err != nil {
		return err
	}
	if d := describeDiff(founders, names(c.config.Initial)); d != "" {
		remedy := "give all nodes the same list"
		if snap[tableKey] != nil && !slices.Contains(founders, c.config.Name) {
			remedy = "the cluster is formed: to join it, start this node with -add"
		}
		return refuse("-initialCluster is not the list that this cluster was created with (%s): %s", d, remedy)
	}
	return nil
}

// checkJoinTarget returns a *RefusalError if this node seems to have contacted the wrong cluster. At least one member
// of the contacted cluster must be named in -initialCluster.
func (c *Cluster) checkJoinTarget(snap keySnapshot) error {
	members, err := snap.members()
	if err != nil {
		return err
	}
	var registered []string
	for _, m := range members {
		if containsName(c.voters, m.Name) {
			return nil
		}
		registered = append(registered, m.Name)
	}
	if snap[tableKey] == nil { // the listed nodes may be about to register
		c.setWaiting("waiting for %s to form the cluster that this node joins", strings.Join(names(c.voters), ", "))
		return errWaiting
	}
	return refuse("the cluster at the addresses in -initialCluster has the nodes %s, but -initialCluster names none of them: correct the names, or the addresses", strings.Join(registered, ", "))
}

// plan creates the first ring table, once all nodes have registered.
func (c *Cluster) plan(ctx context.Context, etcd *clientv3.Client, snap keySnapshot) (changed bool, err error) {
	if snap[tableKey] != nil {
		return false, nil
	}
	if c.config.isJoining() {
		c.setWaiting("waiting for the other nodes to form the cluster that this node joins")
		return false, errWaiting
	}
	members, err := snap.members()
	if err != nil {
		return false, err
	}
	var registered []string
	for _, m := range members {
		registered = append(registered, m.Name)
	}
	if missing := subtract(names(c.config.Initial), registered); len(missing) > 0 {
		c.setWaiting("waiting for %s to register", strings.Join(missing, ", "))
		return false, errWaiting
	}
	settings, err := snap.settings()
	if err != nil {
		return false, err
	}
	table, err := firstTable(settings, members)
	if err != nil {
		return false, err
	}
	value, err := table.Encode()
	if err != nil {
		return false, err
	}
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	_, err = etcd.Txn(ctx).If(snap.keyUnchanged(settingsKey), absent(tableKey)).Then(clientv3.OpPut(tableKey, string(value))).Commit()
	return true, err
}

// errConflict means that a key changed between the read and the transaction.
var errConflict = errors.New("the cluster state in etcd changed during the operation")

// weightScale is the factor that scales members' weights to the integers that the ring planner uses. A smaller factor
// is used if the largest weight would otherwise exceed ring.WeightMax.
const weightScale = 1000

// firstTable returns the initial ring table of a new cluster.
func firstTable(s Settings, members []Member) (*ring.Table, error) {
	empty, err := ring.New(s.Partitions)
	if err != nil {
		return nil, err
	}
	return ring.Plan(empty, toRingMembers(members), s.Replicas)
}

// toRingMembers converts members for the planner, whose weights are whole numbers. All weights are scaled by the same
// factor, and none becomes 0.
func toRingMembers(members []Member) []ring.Member {
	scale := float64(weightScale)
	for _, m := range members {
		scale = min(scale, ring.WeightMax/m.Weight)
	}
	var list []ring.Member
	for _, m := range members {
		weight := uint32(max(1, math.Round(m.Weight*scale)))
		list = append(list, ring.Member{ID: m.Node, Weight: min(weight, ring.WeightMax), Zone: m.Zone})
	}
	return list
}
