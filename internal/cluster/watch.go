package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/base/sleep"
)

// watchPeriod is how long a watch is trusted. A watch may fall behind without failing, so the whole cluster state is
// read again after this time.
const watchPeriod = time.Minute

// Run keeps this node's registration and lease up to date, and maintains etcd, until ctx ends. It reports each new view
// of the cluster to Config.OnViewChange. It retries failed etcd operations. It returns early only with a *RefusalError,
// which no retry can fix.
func (c *Cluster) Run(ctx context.Context) error {
	c.announcer.close()
	c.localEtcd().start()
	if c.config.StoredView != nil && len(c.monitor.urls()) == 0 {
		c.monitor.setVoters(c.knownVoters())
	}
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return c.watchLoop(ctx) })
	g.Go(func() error { return c.keepAlive(ctx) })
	g.Go(func() error { return c.pollVoters(ctx) })
	g.Go(func() error { return c.maintain(ctx) })
	g.Go(func() error { return c.watchQuota(ctx) })
	g.Go(func() error { return c.watchCorruption(ctx) })
	g.Go(func() error { return c.watchGuards(ctx) })
	g.Go(func() error { return c.bridgeVoters(ctx) })
	g.Go(func() error { return c.followAutopilot(ctx) })
	g.Go(func() error { return c.runAutopilot(ctx) })
	return g.Wait()
}

// knownVoters returns the voters (the nodes that run etcd) known at startup, with their addresses from the stored view.
// If no voter is known, it returns all members, since any of them might be one.
func (c *Cluster) knownVoters() (list []Voter) {
	for _, m := range c.config.StoredView.Members {
		if len(c.voters) == 0 || containsName(c.voters, m.Name) {
			if m.Name == c.config.Name {
				m, _ = c.Locate(m)
			}
			list = append(list, Voter{Name: m.Name, URL: m.clientURL()})
		}
	}
	return list
}

// pollVoters polls the voters every pollPeriod. If none of them reports an etcd leader, it searches for other voters.
func (c *Cluster) pollVoters(ctx context.Context) error {
	client := c.config.newVoterClient()
	for {
		c.trustOwnEtcd()
		c.monitor.poll(ctx)
		if !c.monitor.hasLeader() {
			c.discoverVoters(ctx, client) // the voters' addresses may have changed
			c.askMembers(ctx)
		}
		if etcd, err := c.etcdClient(); err == nil { // c.etcdClient also updates the client's endpoints
			c.updatePeerURL(ctx, etcd)
			c.registerVote(ctx, etcd)
		}
		if sleep.For(ctx, pollPeriod) != nil {
			return nil
		}
	}
}

const maxMembersAsked = 5 // number of members that each call of askMembers contacts

// askMembers looks for a voter among a few random members. The voters may have changed while this node was away.
func (c *Cluster) askMembers(ctx context.Context) {
	members := slices.Clone(c.view().Members)
	for _, registered := range c.view().Members {
		if m, moved := c.Locate(registered); moved {
			members = append(members, m)
		}
	}
	rand.Shuffle(len(members), func(i, j int) { members[i], members[j] = members[j], members[i] })
	var wg sync.WaitGroup
	for _, m := range members[:min(len(members), maxMembersAsked)] {
		wg.Go(func() {
			if r := c.monitor.pollOne(ctx, m.clientURL()); r != nil && r.Leader != 0 && c.monitor.checkClusterID(r.Header.ClusterId) == nil {
				c.monitor.addVoter(Voter{Name: m.Name, URL: m.clientURL()})
			}
		})
	}
	wg.Wait()
}

// trustOwnEtcd tells the monitor which etcd cluster id to expect, if this node's etcd is running. The local etcd's id
// can be trusted, because it comes from the local files. An answer from the network might come from another cluster.
func (c *Cluster) trustOwnEtcd() {
	if embedded := c.localEtcd().running(); embedded != nil {
		c.monitor.setClusterID(uint64(embedded.Server.Cluster().ID()))
	}
}

// watchLoop reports every change of the cluster state. It reads the whole state, watches from that revision on, and
// starts over when the watch ends. The only error that it returns is a *RefusalError.
func (c *Cluster) watchLoop(ctx context.Context) error {
	wait := retryDelay
	for {
		began := time.Now()
		err := c.watchOnce(ctx)
		if ctx.Err() != nil {
			return nil
		}
		var refusal *RefusalError
		switch {
		case errors.As(err, &refusal):
			return err
		case err == nil: // the watch lasted for watchPeriod
			wait = retryDelay
			continue
		case time.Since(began) > watchPeriod/2:
			wait = retryDelay
		}
		c.watchLost(err)
		if sleep.For(ctx, wait) != nil {
			return nil
		}
		wait = min(2*wait, retryDelayMax)
	}
}

// watchOnce reads the whole cluster state, and then watches it for changes. It returns nil if the watch lasted for
// watchPeriod.
func (c *Cluster) watchOnce(ctx context.Context) error {
	etcd, err := c.etcdClient()
	if err != nil {
		return err
	}
	snap, header, err := c.readSnapshot(ctx, etcd)
	if err != nil {
		return err
	}
	changed, err := c.confirmRegistration(ctx, etcd, snap)
	if err != nil {
		return err
	}
	c.monitor.setClusterID(header.ClusterId)
	if changed {
		if snap, header, err = c.readSnapshot(ctx, etcd); err != nil {
			return err
		}
	}
	if err := c.publish(snap); err != nil {
		return err
	}
	c.watchEstablished()
	ctx, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), watchPeriod)
	defer cancel()
	for r := range etcd.Watch(ctx, agreedPrefix, clientv3.WithPrefix(), clientv3.WithRev(header.Revision+1)) {
		if err := r.Err(); err != nil {
			return fmt.Errorf("watch: %w", err)
		}
		if err := c.monitor.checkClusterID(r.Header.ClusterId); err != nil {
			return err
		}
		for _, e := range r.Events {
			snap.applyEvent(e)
		}
		if len(r.Events) > 0 {
			if err := c.publish(snap); err != nil {
				return err
			}
		}
	}
	if ctx.Err() == nil {
		return errors.New("watch: closed unexpectedly")
	}
	return nil
}

// updatePeerURL updates this voter's peer URL in etcd's member list if the URL has changed. etcd does not do so by
// itself. A failed update is retried after the next poll.
func (c *Cluster) updatePeerURL(ctx context.Context, etcd *clientv3.Client) {
	embedded := c.localEtcd().running()
	if embedded == nil {
		return
	}
	url := embedded.Config().AdvertisePeerUrls[0]
	url.Scheme = "http"
	if c.votersUseTLS(c.view().Members) { // the URL switches to https once all voters have certificates
		url.Scheme = "https"
	}
	id, peerURLs := embedded.Server.MemberID(), []string{url.String()}
	m := embedded.Server.Cluster().Member(id)
	if m == nil || slices.Equal(m.PeerURLs, peerURLs) {
		return
	}
	ctx, cancel := withTimeout(ctx)
	defer cancel()
	if _, err := etcd.MemberUpdate(ctx, uint64(id), peerURLs); !errors.Is(err, rpctypes.ErrPeerURLExist) {
		return
	}
	// The list still gives this address to another voter, which may wait for this voter's old address in turn. etcd
	// compares URLs as text, so a leading zero in the port makes the same address acceptable meanwhile.
	url.Host = net.JoinHostPort(url.Hostname(), "0"+url.Port())
	if peerURLs = []string{url.String()}; !slices.Equal(m.PeerURLs, peerURLs) {
		_, _ = etcd.MemberUpdate(ctx, uint64(id), peerURLs)
	}
}

// votersUseTLS reports whether all voters accept TLS on etcd's ports, so that their peer URLs can use https.
func (c *Cluster) votersUseTLS(members []Member) bool {
	return c.config.Network != nil && voterWithoutTLS(members) == ""
}

// voterWithoutTLS returns the name of a voter that has not been started with certificates yet, or "" if there is none.
func voterWithoutTLS(members []Member) string {
	for _, m := range members {
		if !m.TLS && m.VoterID != noVote {
			return m.Name
		}
	}
	return ""
}

// publish adopts a new view and passes it to Config.OnViewChange. It rejects a view whose ring table is older than this
// node's. So the node never goes back to an earlier epoch, even if etcd has lost the newest table.
func (c *Cluster) publish(snap keySnapshot) error {
	c.learnPolicy(snap) // before a member that has joined since becomes known
	v, err := snap.view()
	if err != nil {
		return err
	}
	if known := c.view(); known.Table != nil && v.Table.Epoch < known.Table.Epoch {
		return fmt.Errorf("etcd holds the ring table of epoch %d, but this node already has the newer epoch %d", v.Table.Epoch, known.Table.Epoch)
	}
	if err := c.checkMembership(snap); err != nil {
		return err
	}
	intent, err := snap.intent()
	if err != nil {
		return err
	}
	candidate, err := snap.candidate()
	if err != nil {
		return err
	}
	revision, keys := snap.latestRevision()
	if !c.updateRevision(revision, keys) {
		return nil
	}
	c.mu.Lock()
	c.state.intent, c.state.candidate = intent, candidate
	c.mu.Unlock()
	c.setView(v)
	if c.config.OnViewChange != nil {
		c.config.OnViewChange(v)
	}
	return nil
}
