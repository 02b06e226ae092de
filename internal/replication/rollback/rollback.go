// Package rollback decides how long a starting node waits for the other nodes to say whether its data directory is up
// to date.
//
// If a node's directory were replaced by an older copy, the node would answer as if it had never acknowledged the later
// writes. The node cannot detect such a rollback from its own files, but the other nodes can. Each node stores the last
// known progress of every other node (peer.KnownProgress). Progress includes the node's count of starts, its journal's
// log sequence number and the epoch of its ring table. A starting node first asks its peers what they know of its
// progress. The node waits for answers from a majority, counting itself. If any peer has recorded more progress than
// the directory shows, the node refuses to start. Waiting for a majority costs little, since the node could not serve
// without one anyway.
//
// Waiting for all nodes would be safer, but then one dead node would keep another from starting. So after a majority
// has answered, the node keeps waiting for a silent peer only if that peer's port accepts connections. Such a peer may
// be starting too, for example after a power cut.
//
// An older copy also lacks the members that have joined since, so the node cannot ask those. But they call it, and
// each call says what the caller knows of the node's progress. So a node that has nobody to ask waits for calls.
//
// The check at startup misses one case: the node was rolled back, and all peers that know its later progress are down.
// The node stops as soon as one of them calls it, or refuses its call.
//
// A node reports its progress whenever it answers a peer, and with each heartbeat (peer.HeartbeatInterval). But as the
// coordinator of a write, the node stores its own copy without answering any peer, so it sends no report. The node may
// acknowledge that write to the client, and die before the next report. A rollback that loses only these unreported
// writes goes undetected.
package rollback

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Timing of the check.
const (
	// CallTimeout is the time within which a member calls a node that it can reach. It exceeds the longest attempt to
	// connect, together with the pause after it.
	CallTimeout         = 2 * time.Second
	StartingPeerTimeout = 10 * time.Second       // longest extra wait for silent nodes whose port is open
	majorityGracePeriod = 300 * time.Millisecond // extra wait for the remaining nodes once a majority has answered
	recheckInterval     = 100 * time.Millisecond
	firstReminder       = 2 * time.Second
	reminderInterval    = 5 * time.Second
)

// A Probe is the question to one peer. Until the peer answers, it has the result of the latest attempt.
type Probe struct {
	Node     ring.NodeID
	Name     string
	PortOpen atomic.Bool // the peer's port accepts connections
	Witness  atomic.Bool // the peer is connected to another process that runs as this node
	Reason   atomic.Pointer[string]
}

// Config describes one check. All fields are required.
type Config struct {
	Probes  []*Probe // one for each other member that counts; see cluster.View.Counts
	IsLocal bool     // the node has only ever been alone on loopback, so no call is expected
	// Ask asks a peer until it answers. An error, such as that of a directory that is behind, ends the check.
	Ask func(context.Context, *Probe) error
	// OnWait is called regularly once the check takes long, and from then on also after each answer.
	OnWait func(pending []*Probe, hasMajority bool)
}

// Check returns nil once the node may take part in the cluster. The caller ends ctx if a call shows that the node is
// behind. Errors: those of Config.Ask, and the cause of ctx.
func Check(ctx context.Context, c Config) error {
	if len(c.Probes) == 0 && !c.IsLocal {
		_ = sleep.For(ctx, CallTimeout)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	answered := make(chan *Probe, len(c.Probes))
	for _, p := range c.Probes {
		wg.Go(func() {
			if err := c.Ask(ctx, p); err != nil {
				cancel(err)
			} else {
				answered <- p
			}
		})
	}
	pending := slices.Clone(c.Probes)
	hasMajority := func() bool { members := len(c.Probes) + 1; return members-len(pending) > members/2 }
	var grace <-chan time.Time
	var majorityAt time.Time
	for reminder, isLate := time.After(firstReminder), false; len(pending) > 0 && ctx.Err() == nil; {
		if grace == nil && hasMajority() {
			grace, majorityAt = time.After(majorityGracePeriod), time.Now()
		}
		select {
		case p := <-answered:
			pending = slices.DeleteFunc(pending, func(other *Probe) bool { return other == p })
			if isLate && len(pending) > 0 {
				c.OnWait(pending, hasMajority())
			}
		case <-grace:
			mayStart := time.Since(majorityAt) < StartingPeerTimeout && slices.ContainsFunc(pending, func(p *Probe) bool { return p.PortOpen.Load() })
			if !mayStart && Witness(pending) == "" {
				return context.Cause(ctx)
			}
			grace = time.After(recheckInterval)
		case <-reminder:
			reminder, isLate = time.After(reminderInterval), true
			c.OnWait(pending, hasMajority())
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// Witness returns the name of a peer that is connected to another process that runs as this node, or "".
func Witness(pending []*Probe) string {
	for _, p := range pending {
		if p.Witness.Load() {
			return p.Name
		}
	}
	return ""
}
