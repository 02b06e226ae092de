package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/store"
)

// A disk counts as full for fullFor after it has refused a write, unless it has room for fullRoom bytes. With more room,
// only long values are refused. That is told too, but the node's copies still count.
const (
	fullFor  = 10 * time.Second
	fullRoom = 2 << 20
	// A value that is longer than the disk's reserve may be a client's mistake. So its refusal is told only for
	// oversizedFor, which is too short for one upload to raise the alert.
	oversizedFor = 30 * time.Second
)

// A fullDetector tells from a store's status whether its disk is too full for the writes that it gets.
type fullDetector struct {
	mu        sync.Mutex // guards the fields below
	refusals  int64
	refusedAt time.Time
}

func (d *fullDetector) full(s store.Status, now time.Time) bool {
	return d.sinceRefusal(s, now) < fullFor && s.Usage.Free-s.Usage.ReserveBytes < fullRoom || s.Full
}

// refusedBytes returns the length of a value that the disk has refused and still has no room for, or 0.
func (d *fullDetector) refusedBytes(s store.Status, now time.Time) int64 {
	if d.sinceRefusal(s, now) >= oversizedFor && s.RefusedBytes > s.Usage.ReserveBytes {
		return 0
	}
	return s.RefusedBytes
}

func (d *fullDetector) sinceRefusal(s store.Status, now time.Time) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if s.Refusals > d.refusals {
		d.refusals, d.refusedAt = s.Refusals, now
	}
	return now.Sub(d.refusedAt)
}

// diskFull reports whether this node's disk refuses ordinary writes, or the copies that the node should have.
func (n *Node) diskFull() bool {
	p := n.parts.Load()
	return n.isFull(p, p.store.Status())
}

func (n *Node) isFull(p *parts, s store.Status) bool {
	return n.fullDetector.full(s, time.Now()) || s.JournalFull || p.repair.OutOfSpace()
}

// storeStatus returns the store's status, in which Full is set whenever the node's status says so.
func (n *Node) storeStatus(p *parts) store.Status {
	s := p.store.Status()
	s.Full = n.isFull(p, s) || n.fullDetector.refusedBytes(s, time.Now()) > 0
	return s
}

// longValuesProblem describes a disk that refuses only long values. Otherwise it returns "".
func (n *Node) longValuesProblem() string {
	p := n.parts.Load()
	s := p.store.Status()
	if refused := n.fullDetector.refusedBytes(s, time.Now()); refused > 0 && !n.isFull(p, s) {
		return "this node's disk is too full for values of " + rules.FormatBytes(refused)
	}
	return ""
}

const (
	fullPoll       = 250 * time.Millisecond
	largestRest    = 20 // a sum of the index is followed by a pause of this many times its duration
	largestRestMin = 2 * time.Second
)

// watchFullDisk keeps n.largest up to date while the disk is full, so that no request for the status waits for a sum.
func (n *Node) watchFullDisk(ctx context.Context) error {
	var nextSum time.Time
	p, logged := n.parts.Load(), false
	for range sleep.Every(ctx, fullPoll) {
		s := n.storeStatus(p)
		if !s.Full {
			n.largest.Store(nil)
			logged = false
			continue
		}
		if !logged && s.RefusedBytes > 0 { // the store itself logs only when no value fits
			n.logger.Warn("the disk is full for long values; they are refused until disk space is free",
				"value_bytes", s.RefusedBytes, "free_bytes", s.Usage.Free, "reserve_bytes", s.Usage.ReserveBytes)
			logged = true
		}
		if began := time.Now(); began.After(nextSum) {
			if largest, err := largestFolders(ctx, n.scanIndex); err == nil { // the status tells of an index that is not ready
				n.largest.Store(&largest)
			}
			nextSum = time.Now().Add(max(largestRest*time.Since(began), largestRestMin))
		}
	}
	return nil
}

// readForDelete is readRecord for a caller that only deletes the version that it gets. If full disks keep the read from
// settling the key, the newest copy will do, because the delete is conditional.
func (n *Node) readForDelete(ctx context.Context, k key.Key) (register.Record, error) {
	newest, err := n.readRecord(ctx, k)
	if !errors.Is(err, register.ErrFull) {
		return newest, err
	}
	ctx, cancel := context.WithTimeout(ctx, copiesTimeout)
	defer cancel()
	_, part := n.locate(k)
	set := n.table().Sets[part]
	for id := range set.Members() {
		if a, lookErr := n.look(ctx, k, id, set.Epoch); lookErr == nil && newest.Ballot.Less(a.Record.Ballot) {
			newest, err = a.Record, nil
		}
	}
	return newest, err
}
