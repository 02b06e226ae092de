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
	chunkSize            = 64 << 10        // bytes read at once
	windowChunks         = 4               // window size: chunks by which the slowest replica may lag
	minorityStallTimeout = 2 * time.Second // how long a minority of the replicas may lag by a full window
	// majorityStallTimeout is how long to wait for a replica that is needed for a majority. It applies while that
	// replica lags by a full window, and again while it syncs the complete body to disk.
	majorityStallTimeout = 30 * time.Second
	stragglerGrace       = 250 * time.Millisecond // extra time for the other replicas once a majority has the value
)

// A spread stages the body of a write at several replicas at once. To stage is to upload the bytes for the write to use
// later. The body is read chunk by chunk into a window, from which each replica reads at its own pace. The window
// advances once every replica has read the window's oldest chunk. Replicas that were dropped for being slow do not hold
// the window back.
type spread struct {
	id       register.Stamp
	window   [windowChunks]*[chunkSize]byte // each chunk is taken from chunks when it is first needed
	progress chan struct{}                  // signals that a replica has read a chunk or is done; capacity 1

	mu      sync.Mutex        // guards the fields below, window's filled chunks and each bodyReader's fields
	lengths [windowChunks]int // bytes in each chunk of the window
	written int               // number of chunks put into the window so far
	endErr  error             // io.EOF once the body is complete, or the error that cut it short
	aborted bool              // the write has failed, so nobody will use what is staged
	readers []*bodyReader     // one for each replica
	votes   ring.Votes        // which replicas have staged the value, and which have failed
}

var chunks = sync.Pool{New: func() any { return new([chunkSize]byte) }}

// spread stages the body at all live replicas while the body is read. It returns when a majority has staged the whole
// body.
func (c *Coordinator) spread(ctx context.Context, k key.Key, set ring.Set, id register.Stamp, body io.Reader, size int64) (register.Value, error) {
	ctx, cancel := context.WithCancel(ctx)
	s := &spread{id: id, progress: make(chan struct{}, 1), votes: set.Votes()}
	s.mu.Lock() // a replica's goroutine may record a failure while this loop is still adding readers
	for node := range set.Members() {
		r := &bodyReader{spread: s, node: node, dataReady: make(chan struct{}, 1)}
		s.readers = append(s.readers, r)
		if !c.isUp(node) {
			r.detached, r.done, r.err = true, true, register.ErrUnreachable
			s.votes.Refuse(node)
			continue
		}
		c.stragglers.Go(func() { c.stageAtReplica(ctx, r, size) })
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
	s.detachAll(err)
	for _, chunk := range s.window { // a detached reader no longer looks at the window
		if chunk != nil {
			chunks.Put(chunk)
		}
	}
	if err == nil {
		return value, nil
	}
	for _, r := range s.readers {
		if replica := c.replicaOn(r.node); replica != nil && r.staged() {
			c.stragglers.Go(func() { replica.Unstage(r.value) })
		}
	}
	return register.Value{}, err
}

// pump reads the whole body into the window, chunk by chunk.
func (s *spread) pump(ctx context.Context, body io.Reader, size int64) (register.Value, error) {
	value, sum := register.Value{Stage: s.id}, xxhash.New()
	for last := false; !last; {
		if err := s.awaitWindow(ctx); err != nil {
			return value, err
		}
		slot := s.written % windowChunks // only this goroutine writes s.written
		if s.window[slot] == nil {
			s.window[slot] = chunks.Get().(*[chunkSize]byte)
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
		s.publishChunk(n, last)
	}
	value.Sum = sum.Sum64()
	return value, nil
}

// publishChunk makes a chunk available to the replicas.
func (s *spread) publishChunk(n int, last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n > 0 {
		s.lengths[s.written%windowChunks] = n
		s.written++
	}
	if last {
		s.endErr = io.EOF
	}
	s.wake()
}

// wake wakes all readers that are waiting for data. The caller holds mu.
func (s *spread) wake() {
	for _, r := range s.readers {
		signal(r.dataReady)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

var errNoMajority = errors.New("too few replicas have staged the value")

// awaitWindow waits until the window can advance. Readers that hold it back for too long are dropped, if the others
// still make up a majority.
func (s *spread) awaitWindow(ctx context.Context) error {
	var stall *time.Timer // made only if there is a wait, which is rare
	timeout := minorityStallTimeout
	for {
		quorumLost, stalled := s.checkReaders()
		if quorumLost {
			return errNoMajority
		}
		if !stalled {
			return nil
		}
		if stall == nil {
			stall = time.NewTimer(timeout)
			defer stall.Stop()
		}
		select {
		case <-s.progress:
			if timeout == majorityStallTimeout {
				s.dropLagging() // if a majority has caught up, drop the replicas that still lag
			}
		case <-stall.C:
			if !s.dropLagging() {
				if timeout == majorityStallTimeout {
					return errNoMajority
				}
				timeout = majorityStallTimeout
				stall.Reset(timeout)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// checkReaders reports whether a majority is out of reach, and whether a slow reader keeps the window from advancing.
func (s *spread) checkReaders() (quorumLost, stalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		stalled = stalled || r.lagsFullWindow()
	}
	return s.votes.Verdict() == ring.Lost, stalled
}

// dropLagging detaches the readers that hold the window back, if the others can still make up a majority. It reports
// whether it did so.
func (s *spread) dropLagging() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	votes := s.votes
	for _, r := range s.readers {
		if r.lagsFullWindow() {
			votes.Refuse(r.node)
		}
	}
	if votes.Verdict() == ring.Lost {
		return false
	}
	s.votes = votes
	for _, r := range s.readers {
		if r.lagsFullWindow() {
			r.detached, r.err = true, errLeftBehind
			signal(r.dataReady)
		}
	}
	return true
}

// awaitStaged waits until a majority has staged the value, and then up to stragglerGrace for the others.
func (s *spread) awaitStaged(ctx context.Context, value register.Value) error {
	timer, inGrace := time.NewTimer(majorityStallTimeout), false
	defer timer.Stop()
	for {
		verdict, busy := s.tallyStaged(value)
		switch {
		case verdict == ring.Lost:
			return errNoMajority
		case verdict == ring.Won && !busy:
			return nil
		case verdict == ring.Won && !inGrace:
			inGrace = true
			timer.Reset(stragglerGrace)
		}
		select {
		case <-s.progress:
		case <-timer.C:
			if !inGrace {
				return errNoMajority
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

var errStagedMismatch = errors.New("the staged bytes differ from those that were sent")

// tallyStaged returns the quorum verdict, and whether any replica is still staging. A replica counts towards the quorum
// once it has staged a value with the expected length and checksum.
func (s *spread) tallyStaged(value register.Value) (v ring.Verdict, busy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		switch {
		case r.busy():
			busy = true
		case !r.done || r.err != nil:
		case r.value.Length != value.Length || r.value.Sum != value.Sum:
			r.err = errStagedMismatch
			s.votes.Refuse(r.node)
		default:
			s.votes.Ack(r.node)
		}
	}
	return s.votes.Verdict(), busy
}

// detachAll ends the readers that are still running. If err is not nil, nobody will use what was staged.
func (s *spread) detachAll(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.aborted = err != nil
	if s.endErr == nil {
		s.endErr = err
	}
	for _, r := range s.readers {
		r.detached = true
	}
	s.wake()
}

// exchanges returns how staging went at each replica.
func (s *spread) exchanges() (list []exchange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		list = append(list, exchange{node: r.node, err: r.err})
	}
	return list
}

// cause returns the most informative replica error. It ranks a full disk first and register.ErrUnreachable last.
func (s *spread) cause() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	best := error(register.ErrUnreachable)
	for _, r := range s.readers {
		if r.err != nil && (errors.Is(best, register.ErrUnreachable) || errors.Is(r.err, register.ErrFull)) {
			best = r.err
		}
	}
	return best
}
