// Package expiry ends keys whose time is up.
//
// An expiry is an ordinary delete, conditional on the version that carries the deadline. Clocks only decide when that
// delete is sent. So a key that a linearizable read saw gone never returns, whatever the clocks do. A renewal is a
// conditional write of the same value, so Paxos decides each race between a renewal and an expiry.
//
// A key is due once its deadline has passed by the Clock, which takes the median of the nodes' clocks (clock.go). A read
// of a due key deletes it (this file). The sweep deletes the keys that nobody reads (sweep.go, queue.go). renew.go
// starts a TTL anew.
package expiry

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

// Config has the dependencies of an Expirer. All fields but the last two are required.
type Config struct {
	Keys  cas.Keys // knows nothing of deadlines that have passed
	Clock *Clock
	// Sweeps reports whether this node is the first of the key's replicas that works. Those before it that may lack
	// the key do not count.
	Sweeps func(key.Key) bool
	// Scan reads this node's index.
	Scan func(inventory.ScanRequest) (inventory.Scan, error)
	// NearEviction reports whether a value that was read needs a renewal to stay.
	NearEviction func(key.Key, *register.Record) bool
	// OnEnd is called when this node has ended a version of a key.
	OnEnd func(context.Context, key.Key, register.Stamp, End)
}

// An End says how a value has ended.
type End struct {
	Evicted bool // before its time
	Unknown bool // the delete was sent, but its outcome is unknown
}

// An Expirer wraps Keys, so that due keys are absent. It is safe for concurrent use.
type Expirer struct {
	busy     atomic.Bool // see Busy
	config   Config
	queue    *queue
	deletes  singleflight.Group // by key and version
	renewals chan renewal
	renewing sync.Map // the renewals that are queued or under way
	counts   counts
}

// New makes an Expirer; it starts nothing.
func New(c Config) *Expirer {
	return &Expirer{config: c, queue: newQueue(queueMax), renewals: make(chan renewal, renewalsMax)}
}

// Run sweeps, and renews keys that were read, until ctx ends.
func (e *Expirer) Run(ctx context.Context) error {
	var wg sync.WaitGroup
	wg.Go(func() { e.scanLoop(ctx) })
	wg.Go(func() { e.sweepLoop(ctx) })
	for range renewConcurrency {
		wg.Go(func() { e.renewLoop(ctx) })
	}
	wg.Wait()
	return nil
}

// An UnavailableError says that a request cannot be decided now. The request has changed nothing.
type UnavailableError struct{ Why string }

func (e *UnavailableError) Error() string { return e.Why }

// readsMax bounds how often one read starts over because a due key changed before its delete.
const readsMax = 8

// Read is Keys.Read, except that a due key is absent. A linearizable read deletes that key before it answers. To hide
// the key would not do: a renewal under way, or a slower clock, could bring it back.
func (e *Expirer) Read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	rec, body, err := e.read(ctx, k, eventual)
	if errors.Is(err, register.ErrFull) { // its usual answer says that reads still work
		err = &UnavailableError{"the key's copies differ, and a full disk keeps them from being made equal: start the nodes that are down, free disk space, or delete the key"}
	}
	return rec, body, err
}

func (e *Expirer) read(ctx context.Context, k key.Key, eventual bool) (register.Record, io.ReadSeekCloser, error) {
	for range readsMax {
		rec, body, err := e.config.Keys.Read(ctx, k, eventual)
		if err != nil || rec.Deadline() == 0 {
			return rec, body, err
		}
		left, trusted := e.config.Clock.Until(rec.Deadline())
		if left > 0 || !trusted {
			return rec, body, nil
		}
		if body != nil {
			body.Close()
		}
		if eventual {
			return register.Record{}, nil, nil
		}
		switch err := e.expire(ctx, k, rec.Version, &e.counts.expiredByReads); {
		case err == nil:
			return register.Record{}, nil, nil
		case ctx.Err() != nil:
			return register.Record{}, nil, ctx.Err()
		case errors.Is(err, register.ErrPrecondition): // renewed, replaced or deleted meanwhile
		case errors.Is(err, context.Canceled): // the request that this one shared the delete with has left
		default:
			return register.Record{}, nil, notDeleted(err)
		}
	}
	return register.Record{}, nil, &UnavailableError{"the key has expired, but other writes keep replacing it"}
}

// notDeleted returns the error of a read whose delete failed. An unknown outcome concerns the delete, not the client.
func notDeleted(err error) error {
	if _, unknown := errors.AsType[*register.UnknownError](err); unknown || errors.Is(err, register.ErrFull) || errors.Is(err, context.DeadlineExceeded) {
		return &UnavailableError{"the key has expired, but too few of its replicas have stored its delete"}
	}
	return err
}

// Write is Keys.Write, except that If-None-Match takes a due key for absent. If-Match may still win against the delete,
// because nobody has seen the key gone.
func (e *Expirer) Write(ctx context.Context, k key.Key, change register.Change, body io.Reader, size int64) (register.Outcome, error) {
	if change.Condition.IfNoneMatch.Sent {
		_, value, err := e.read(ctx, k, false)
		if value != nil {
			value.Close()
		}
		if err != nil {
			return register.Outcome{}, err
		}
	}
	return e.config.Keys.Write(ctx, k, change, body, size)
}

// TimeLeft returns how long it takes until the record's value is due. The result is positive, so that a caller may
// sleep that long and read again. For a value that never expires, ok is false.
func (e *Expirer) TimeLeft(rec *register.Record) (left time.Duration, ok bool) {
	if rec.Deadline() == 0 {
		return 0, false
	}
	left, trusted := e.config.Clock.Until(rec.Deadline())
	if !trusted {
		return max(left, time.Second), true
	}
	return max(left, time.Millisecond), true
}

// Evict ends one version of a key before its time. It returns register.ErrPrecondition if the key has another version.
func (e *Expirer) Evict(ctx context.Context, k key.Key, version register.Stamp) error {
	return e.expire(ctx, k, version, nil)
}

// expire deletes one version of a key. Concurrent callers share the delete. An eviction has no counter here.
func (e *Expirer) expire(ctx context.Context, k key.Key, version register.Stamp, expired *counter) error {
	_, err, _ := e.deletes.Do(version.String()+"/"+string(k), func() (any, error) {
		_, err := e.config.Keys.Write(ctx, k, register.Change{Kind: register.Tombstone, Condition: register.IfVersion(version)}, nil, 0)
		if _, unknown := errors.AsType[*register.UnknownError](err); (err == nil || unknown) && e.config.OnEnd != nil {
			e.config.OnEnd(ctx, k, version, End{Evicted: expired == nil, Unknown: unknown})
		}
		switch {
		case err == nil && expired != nil:
			expired.Add(1)
		case err == nil:
		case !errors.Is(err, register.ErrPrecondition) && ctx.Err() == nil:
			e.counts.failed.Add(1)
		}
		return nil, err
	})
	return err
}
