package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/base/valueio"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// Limits for streaming one body to several replicas.
const (
	minorityStallTimeout = 2 * time.Second // how long a minority of the replicas may keep the window from advancing
	// majorityStallTimeout is how long to wait for a replica that is needed for a majority. It applies while that
	// replica makes no progress, and again while it syncs the complete body to disk.
	majorityStallTimeout = 30 * time.Second
)

// A spread stages the body of a write at several replicas at once. To stage is to upload the bytes for the write to use
// later. The body is read chunk by chunk into a buffer, from which each replica reads at its own pace. The next chunk is
// read once a majority is within windowChunks of it.
type spread struct {
	*Coordinator
	id       register.Stamp
	size     int64         // of the body; -1 if unknown
	progress chan struct{} // signals that a replica has read a chunk or is done; capacity 1

	mu      sync.Mutex // guards the fields below and each bodyReader's fields
	buffer  buffer
	users   int           // the pump and the readers that still run; the last one frees the buffer
	endErr  error         // io.EOF once the body is complete, or the error that cut it short
	readers []*bodyReader // one for each replica
	votes   ring.Votes    // which replicas have staged the value, and which have failed
}

// spread stages the body at all live replicas while the body is read. It returns when a majority has staged the whole
// body. The other uploads may go on until abort is called.
func (c *Coordinator) spread(ctx context.Context, k key.Key, set ring.Set, id register.Stamp, body *timedBody, size int64) (_ register.Value, abort func(), _ error) {
	s := &spread{Coordinator: c, id: id, size: size, progress: make(chan struct{}, 1), users: 1, votes: set.Votes()}
	s.buffer.spare = c.spareChunks
	defer s.leave()
	began := time.Now()
	s.startReaders(ctx, set)
	value, err := s.pump(ctx, body)
	if err == nil {
		err = s.awaitStaged(ctx, value)
	}
	body.laggards = s.laggards()
	if errors.Is(err, errNoMajority) {
		err = c.newQuorumError(k, set, s.cause(), s.exchanges())
	}
	if err != nil {
		s.abort(err)
		return register.Value{}, nil, err
	}
	took := time.Since(began)
	for _, r := range s.readers {
		r.trailOrDrop(ctx, value, took)
	}
	return value, func() { s.abort(context.Canceled) }, nil
}

// startReaders starts the uploads. It leaves out replicas that could not keep up, if the others make up a majority.
func (s *spread) startReaders(ctx context.Context, set ring.Set) {
	s.mu.Lock() // a replica's goroutine may record a failure while this loop is still adding readers
	defer s.mu.Unlock()
	for node := range set.Members() {
		r := &bodyReader{spread: s, node: node, dataReady: make(chan struct{}, 1)}
		r.ctx, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
		s.readers = append(s.readers, r)
		if !s.isUp(node) {
			r.drop(register.ErrUnreachable)
		}
	}
	for _, r := range s.readers {
		if without := s.votes; s.backlogOf(r.node).isOverrun() {
			if without.Refuse(r.node); without.Verdict() != ring.Lost {
				r.drop(errLeftBehind)
			}
		}
		if !r.detached {
			r.older = s.link(r.node).Older
			s.users++
			s.stragglers.Go(r.upload)
		}
	}
}

// leave notes that the pump or a reader has ended.
func (s *spread) leave() {
	s.mu.Lock()
	s.users--
	var file Scratch
	if s.users == 0 {
		s.buffer.freeBelow(s.buffer.end)
		file = s.buffer.file
	}
	s.mu.Unlock()
	if file != nil {
		file.Close()
	}
}

// pump reads the whole body into the buffer, chunk by chunk.
func (s *spread) pump(ctx context.Context, body io.Reader) (register.Value, error) {
	value, sum := register.Value{Stage: s.id}, xxhash.New()
	for last := false; !last; {
		if err := s.awaitWindow(ctx); err != nil {
			return value, err
		}
		next := chunks.Get().(*chunk)
		var n int
		var err error
		if n, last, err = valueio.Fill(body, next[:]); err != nil {
			return value, fmt.Errorf("read the body: %w", err)
		}
		sum.Write(next[:n])
		value.Length += int64(n)
		if last && s.size >= 0 && value.Length != s.size {
			return value, fmt.Errorf("read the body: %w", io.ErrUnexpectedEOF)
		}
		s.publishChunk(next, n, last)
	}
	value.Sum = sum.Sum64()
	return value, nil
}

// publishChunk makes a chunk available to the replicas.
func (s *spread) publishChunk(next *chunk, n int, last bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.buffer.add(next, n)
	if last {
		s.endErr = io.EOF
	}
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

// awaitWindow waits until a majority is ready for the next chunk, and the buffer has room for it. If a minority keeps
// the buffer full for too long, it is dropped.
func (s *spread) awaitWindow(ctx context.Context) error {
	var stall *time.Timer // made only if there is a wait
	timeout := minorityStallTimeout
	for {
		quorumLost, quorumReady := s.checkReaders()
		switch {
		case quorumLost:
			return errNoMajority
		case quorumReady && s.makeRoom():
			return nil
		case quorumReady && timeout == majorityStallTimeout:
			s.dropLagging()
			continue
		case stall == nil:
			stall = time.NewTimer(timeout)
			defer stall.Stop()
		}
		select {
		case <-s.progress:
			if timeout == majorityStallTimeout {
				stall.Reset(timeout)
			}
		case <-stall.C:
			if timeout == majorityStallTimeout {
				return errNoMajority
			}
			timeout = majorityStallTimeout
			stall.Reset(timeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// checkReaders reports whether a majority is out of reach, and whether one is within the window.
func (s *spread) checkReaders() (quorumLost, quorumReady bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timeLaggards()
	ready := s.votes
	for _, r := range s.readers {
		if r.lagsFullWindow() {
			ready.Refuse(r.node)
		}
	}
	return s.votes.Verdict() == ring.Lost, ready.Verdict() != ring.Lost
}

// makeRoom makes room in the buffer for the next chunk, and reports whether it could.
func (s *spread) makeRoom() bool {
	s.mu.Lock()
	s.trim()
	done, mayBorrow, maySpill := s.buffer.hasRoom(), true, s.scratch != nil
	for _, r := range s.readers {
		if r.holdsBuffer() { // a scratch file is no relief for the local disk
			mayBorrow, maySpill = mayBorrow && !r.older, maySpill && !r.older && r.node != s.node
		}
	}
	done = done || mayBorrow && s.buffer.borrow()
	s.mu.Unlock()
	return done || maySpill && s.buffer.spill(&s.mu, s.newScratch)
}

func (s *spread) newScratch() (Scratch, error) {
	id, err := s.clock.Stamp(s.stopping, 0)
	if err != nil {
		return nil, err
	}
	return s.scratch(id, s.size)
}

// trim frees the chunks that all readers have read. The caller holds mu.
func (s *spread) trim() {
	needed := s.buffer.end
	for _, r := range s.readers {
		if !r.detached {
			needed = min(needed, r.offset)
		}
	}
	s.buffer.freeBelow(needed)
}

// dropLagging drops the readers that keep the buffer full.
func (s *spread) dropLagging() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		if r.holdsBuffer() && r.lagsFullWindow() {
			r.drop(errLeftBehind)
		}
	}
}

// awaitStaged waits until a majority has staged the value.
func (s *spread) awaitStaged(ctx context.Context, value register.Value) error {
	timer := time.NewTimer(majorityStallTimeout)
	defer timer.Stop()
	for {
		switch s.tallyStaged(value) {
		case ring.Lost:
			return errNoMajority
		case ring.Won:
			return nil
		}
		select {
		case <-s.progress:
		case <-timer.C:
			return errNoMajority
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

var errStagedMismatch = errors.New("the staged bytes differ from those that were sent")

// tallyStaged returns the quorum verdict. A replica counts towards the quorum once it has staged a value with the
// expected length and checksum.
func (s *spread) tallyStaged(value register.Value) ring.Verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.timeLaggards()
	for _, r := range s.readers {
		switch {
		case !r.staged():
		case r.value.Length != value.Length || r.value.Sum != value.Sum:
			r.drop(errStagedMismatch)
		default:
			s.votes.Ack(r.node)
		}
	}
	return s.votes.Verdict()
}

// abort ends all uploads, and drops what they have staged, because nobody will use it.
func (s *spread) abort(cause error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.readers {
		if replica := s.replicaOn(r.node); replica != nil && s.isUp(r.node) { // its result may be on the way
			s.stragglers.Go(func() { replica.Unstage(register.Value{Stage: s.id}) })
		}
		r.drop(cause)
	}
}

// exchanges returns how staging went at each replica. One that keeps the write waiting counts as late.
func (s *spread) exchanges() (list []exchange) {
	s.mu.Lock()
	defer s.mu.Unlock()
	stalled := s.votes.Verdict() != ring.Lost
	for _, r := range s.readers {
		list = append(list, exchange{node: r.node, err: r.err, late: stalled && r.isBehind()})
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
