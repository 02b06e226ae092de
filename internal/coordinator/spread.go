package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/valueio"
)

// Limits for streaming one body to several replicas.
const (
	chunk        = 64 << 10        // bytes read at once
	windowChunks = 4               // chunks by which the slowest replica may lag
	stallLimit   = 2 * time.Second // how long a minority of the replicas may lag by a full window
	// stallMax is how long to wait for replicas that are needed for a majority. It limits both the wait for a replica
	// that lags by a full window, and the wait for the sync at the end of the body.
	stallMax  = 30 * time.Second
	lastGrace = 250 * time.Millisecond // extra time for the other replicas once a majority has staged the value
)

// A spread stages one body at several replicas at once. The body is read chunk by chunk into a window, from which each
// replica reads at its own pace. The window advances once every replica has read the window's oldest chunk. It does not
// wait for replicas that were dropped for being slow.
type spread struct {
	id     register.Stamp
	window [windowChunks]*[chunk]byte // each chunk is allocated when it is first needed
	moved  chan struct{}              // signals that a replica has read a chunk or is done; capacity 1

	mu      sync.Mutex // guards the fields below, the chunks written so far, and the fields of readers
	lengths [windowChunks]int
	written int           // number of chunks written
	end     error         // io.EOF once the body is complete, or the error that cut it short
	aborted bool          // the write has failed, so nobody will use what is staged
	readers []*bodyReader // one for each replica
	votes   ring.Votes
}

// spread stages the body at all live replicas while the body is read. It returns when a majority has staged all of it.
func (c *Coordinator) spread(ctx context.Context, k key.Key, set ring.Set, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	ctx, cancel := context.WithCancel(ctx)
	s := &spread{id: id, moved: make(chan struct{}, 1), votes: set.Votes()}
	s.mu.Lock() // the first replica may fail before the last one has begun
	for node := range set.Members() {
		t := &bodyReader{spread: s, node: node, dataReady: make(chan struct{}, 1)}
		s.readers = append(s.readers, t)
		if !c.up(node) {
			t.detached, t.done, t.err = true, true, register.ErrUnreachable
			s.votes.Refuse(node)
			continue
		}
		c.stragglers.Go(func() { c.stageAtReplica(ctx, t, size) })
	}
	s.mu.Unlock()
	value, err := s.pump(ctx, body, size)
	if err == nil {
		err = s.awaitStaged(ctx, value)
	}
	if errors.Is(err, errNoMajority) {
		err = c.newQuorumError(k, set, s.cause(), s.exchanges())
	}
	cancel() // abort staging at the replicas that have not finished
	s.detach(err)
	if err == nil {
		return value, nil
	}
	for _, t := range s.readers {
		if replica := c.at(t.node); replica != nil && t.staged() {
			c.stragglers.Go(func() { replica.Unstage(t.value) })
		}
	}
	return register.Value{}, err
}

// pump reads the whole body into the window, chunk by chunk.
func (s *spread) pump(ctx context.Context, body io.Reader, size int64) (register.Value, error) {
	value, sum := register.Value{Stage: s.id}, xxhash.New()
	for last := false; !last; {
		if err := s.await(ctx); err != nil {
			return value, err
		}
		slot := s.written % windowChunks // only this goroutine writes s.written
		if s.window[slot] == nil {
			s.window[slot] = new([chunk]byte)
		}
		var n int
		var err error
		if n, last, err = valueio.Fill(body, s.window[slot][:]); err != nil {
			return value, fmt.Errorf("read the body: %w", err)
		}
		sum.Write(s.window[slot][:n])
		value.Length += int64(n)
		if last && size >= 0 && value.Length != size {
			return value, fmt.Errorf("read the body: %w", io.ErrUnexpectedEOF)
		}
		s.add(n, last)
	}
	value.Sum = sum.Sum64()
	return value, nil
}

// add makes a chunk available to the replicas.
func (s *spread) add(n int, last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n > 0 {
		s.lengths[s.written%windowChunks] = n
		s.written++
	}
	if last {
		s.end = io.EOF
	}
	s.wake()
}

// wake wakes all readers that are waiting for data. The caller holds mu.
func (s *spread) wake() {
	for _, t := range s.readers {
		signal(t.dataReady)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

var errNoMajority = errors.New("too few replicas have staged the value")

// await waits until the window can advance. Readers that hold it back for too long are dropped, if the others still
// make up a majority.
func (s *spread) await(ctx context.Context) error {
	var stall *time.Timer // made only if there is a wait, which is rare
	patience := stallLimit
	for {
		lost, late := s.look()
		if lost {
			return errNoMajority
		}
		if !late {
			return nil
		}
		if stall == nil {
			stall = time.NewTimer(patience)
			defer stall.Stop()
		}
		select {
		case <-s.moved:
		case <-stall.C:
			if !s.drop() {
				if patience == stallMax {
					return errNoMajority
				}
				patience = stallMax
				stall.Reset(patience)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// look reports whether a majority is out of reach (lost), and whether a reader holds the window back (late).
func (s *spread) look() (lost, late bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.readers {
		late = late || t.full()
	}
	return s.votes.Verdict() == ring.Lost, late
}

// drop detaches the readers that hold the window back, if the others can still make up a majority. It reports whether
// it did so.
func (s *spread) drop() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	without := s.votes
	for _, t := range s.readers {
		if t.full() {
			without.Refuse(t.node)
		}
	}
	if without.Verdict() == ring.Lost {
		return false
	}
	s.votes = without
	for _, t := range s.readers {
		if t.full() {
			t.detached, t.err = true, errBehind
			signal(t.dataReady)
		}
	}
	return true
}

// awaitStaged waits until a majority has staged the value, and then up to lastGrace for the others.
func (s *spread) awaitStaged(ctx context.Context, value register.Value) error {
	limit, grace := time.NewTimer(stallMax), false
	defer limit.Stop()
	for {
		verdict, busy := s.tallyStaged(value)
		switch {
		case verdict == ring.Lost:
			return errNoMajority
		case verdict == ring.Won && !busy:
			return nil
		case verdict == ring.Won && !grace:
			grace = true
			limit.Reset(lastGrace)
		}
		select {
		case <-s.moved:
		case <-limit.C:
			if !grace {
				return errNoMajority
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

var errDiffers = errors.New("the staged bytes differ from those that were sent")

// tallyStaged returns the quorum verdict, and whether any replica is still staging. A replica counts towards the quorum
// once it has staged a value with the expected length and checksum.
func (s *spread) tallyStaged(value register.Value) (v ring.Verdict, busy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.readers {
		switch {
		case t.busy():
			busy = true
		case !t.done || t.err != nil:
		case t.value.Length != value.Length || t.value.Sum != value.Sum:
			t.err = errDiffers
			s.votes.Refuse(t.node)
		default:
			s.votes.Ack(t.node)
		}
	}
	return s.votes.Verdict(), busy
}

// detach ends the readers that are still running. If err is not nil, nobody will use what was staged.
func (s *spread) detach(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.aborted = err != nil
	if s.end == nil {
		s.end = err
	}
	for _, t := range s.readers {
		t.detached = true
	}
	s.wake()
}

// exchanges returns how staging went at each replica.
func (s *spread) exchanges() (list []exchange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.readers {
		list = append(list, exchange{node: t.node, err: t.err})
	}
	return list
}

// cause returns the most informative replica error. It ranks a full disk first and register.ErrUnreachable last.
func (s *spread) cause() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	best := error(register.ErrUnreachable)
	for _, t := range s.readers {
		if t.err != nil && (errors.Is(best, register.ErrUnreachable) || errors.Is(t.err, register.ErrFull)) {
			best = t.err
		}
	}
	return best
}
