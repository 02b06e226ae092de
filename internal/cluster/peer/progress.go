package peer

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// A Progress tells how up to date a node's data directory is. An incarnation is one run of the node's process; its
// number grows with each run.
type Progress struct {
	Start         uint64 `json:"start"` // number of the last incarnation that served from this directory
	IncarnationID string `json:"life"`  // random ID of that incarnation; empty if the node was running an older release
	LSN           uint64 `json:"mark"`  // log sequence number: the position in the store's journal, which only grows
	Epoch         uint64 `json:"epoch"` // epoch of the ring table in the directory
}

// A KnownProgress is the furthest progress that a node is known to have made.
type KnownProgress struct {
	Node ring.NodeID `json:"node"`
	Progress
	StartLSN   uint64 `json:"began"` // log sequence number at the start of the incarnation that Progress describes
	ReportedAt int64  `json:"at"`    // when this progress was reported, in Unix seconds; informational only
}

// RollbackReason says in what way a data directory's progress p is behind the known progress k. It returns "" if p is
// not behind. A directory that is behind is an old copy, and lacks writes that the node has acknowledged.
func (k KnownProgress) RollbackReason(p Progress) string {
	switch {
	case k.Start > p.Start:
		return fmt.Sprintf("the directory was last used with start number %d, but start number %d was already seen", p.Start, k.Start)
	case k.Start == p.Start && k.IncarnationID != p.IncarnationID && k.IncarnationID != "" && p.IncarnationID != "":
		return fmt.Sprintf("a process with the same start number (%d) was already seen using another copy of the directory", k.Start)
	case k.LSN > p.LSN:
		return fmt.Sprintf("its journal ends at %#x, but the later position %#x was already seen", p.LSN, k.LSN)
	case k.Epoch > p.Epoch:
		return fmt.Sprintf("its ring table has epoch %d, but the node previously reported epoch %d", p.Epoch, k.Epoch)
	}
	return ""
}

// Outdates is RollbackReason for a process that runs. stored is the progress that its directory had at the start, and
// running is its progress now. If k is of that very process, only a snapshot with the machine's memory is behind.
func (k KnownProgress) Outdates(stored, running Progress) string {
	if k.Start != running.Start {
		return k.RollbackReason(stored)
	}
	running.Epoch = k.Epoch // a ring table that is behind is fetched again
	return k.RollbackReason(running)
}

// encode returns nil if nothing is known.
func (k KnownProgress) encode() *wire.Heard {
	if k == (KnownProgress{}) {
		return nil
	}
	return &wire.Heard{Node: uint32(k.Node), Start: k.Start, Life: k.IncarnationID, Mark: k.LSN, Epoch: k.Epoch, Began: k.StartLSN, UnixSeconds: k.ReportedAt}
}

func decodeKnown(h *wire.Heard) KnownProgress {
	return KnownProgress{ring.NodeID(h.GetNode()), Progress{h.GetStart(), h.GetLife(), h.GetMark(), h.GetEpoch()}, h.GetBegan(), h.GetUnixSeconds()}
}

// merge combines two progress reports about the same node. The later incarnation wins, unless it ran from an old copy
// of the directory. An old copy shows in the journal: the later incarnation's StartLSN is below the earlier one's LSN.
func (k KnownProgress) merge(other KnownProgress) KnownProgress {
	earlier, later := k, other
	if other.Start < k.Start {
		earlier, later = other, k
	}
	if earlier.Start < later.Start && later.StartLSN < earlier.LSN {
		return earlier
	}
	if earlier.Start == later.Start && later.IncarnationID == "" {
		later.IncarnationID = earlier.IncarnationID
	}
	later.LSN, later.Epoch, later.ReportedAt = max(k.LSN, other.LSN), max(k.Epoch, other.Epoch), max(k.ReportedAt, other.ReportedAt)
	return later
}

// Known returns the known progress of all other nodes, sorted by node number. Pass the result as Config.Known after a
// restart.
func (p *Peers) Known() []KnownProgress {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.SortedFunc(maps.Values(p.progress), func(a, b KnownProgress) int { return cmp.Compare(a.Node, b.Node) })
}

// MergeProgress merges progress reports from other nodes. It ignores reports about this node.
func (p *Peers) MergeProgress(progress []KnownProgress) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range progress {
		if prev, known := p.progress[k.Node]; known {
			k = prev.merge(k)
		}
		if k.Node != p.config.Node {
			p.progress[k.Node] = k
		}
	}
}

// recordProgress records the progress of a node that passed the handshake.
func (p *Peers) recordProgress(node ring.NodeID, lsn, epoch uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if prev := p.progress[node]; lsn > prev.LSN || epoch > prev.Epoch {
		prev.LSN, prev.Epoch, prev.ReportedAt = max(lsn, prev.LSN), max(epoch, prev.Epoch), time.Now().Unix()
		p.progress[node] = prev
	}
}

// checkProgress checks that the handshake h comes from the sender's newest incarnation. It also checks that the sender
// was not started from an old copy of its data directory. If h passes both checks, checkProgress records the sender's
// incarnation and returns "". Otherwise it returns the reason for refusal. knownStart is the sender's highest known
// incarnation number, from Config.HighestStart. The caller holds mu.
func (p *Peers) checkProgress(h *wire.Hello, knownStart uint64) (reason string) {
	past := h.GetPast()
	prev := p.progress[ring.NodeID(h.GetNode())]
	switch {
	case h.GetStart() < max(prev.Start, knownStart):
		return fmt.Sprintf("the process has start number %d, but start number %d was already seen", h.GetStart(), max(prev.Start, knownStart))
	case h.GetStart() == prev.Start && h.GetLife() != prev.IncarnationID && h.GetLife() != "" && prev.IncarnationID != "":
		return fmt.Sprintf("a process with the same start number (%d) was already seen using another copy of the directory", prev.Start)
	case h.GetStart() == prev.Start:
		return ""
	case past != nil:
		if reason := prev.RollbackReason(Progress{past.GetStart(), past.GetLife(), past.GetMark(), past.GetEpoch()}); reason != "" {
			return reason
		}
	}
	current := KnownProgress{Node: ring.NodeID(h.GetNode()), StartLSN: max(prev.LSN, past.GetMark()), ReportedAt: time.Now().Unix()}
	current.Progress = Progress{h.GetStart(), h.GetLife(), current.StartLSN, max(prev.Epoch, past.GetEpoch())}
	p.progress[current.Node] = current
	return ""
}
