package harness

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

const (
	leaseTTL   = time.Second
	leasePause = leaseTTL / 4 // the longest pause between two requests of a contender
	// leaseSlack allows for a difference in speed between this machine's wall clock and its monotonic clock.
	leaseSlack = 20 * time.Millisecond
	// witnessTTL is far longer than a test, and far shorter than the error of a wrong clock.
	witnessTTL = 30 * time.Minute
)

// A Lock is a key that contenders take with a lease, renew, and then release or abandon. It checks that no lease ends
// early, that no two holders overlap, and that fencing tokens grow. It is safe for concurrent use.
//
// Each contender also writes witnesses: keys with a long TTL, all of which must still exist at the end.
type Lock struct {
	Key       string
	Timeout   time.Duration // of each request
	OnRequest func(Request)

	mu        sync.Mutex // guards the fields below
	holds     []hold
	witnesses []string // those whose write was acknowledged
}

// A hold is one contender's time with the lock.
type hold struct {
	token    register.Stamp
	acquired time.Time // when the contender was told that it has the lock
	until    time.Time // when its last lease ended, or when it began to release the lock
}

// Contend competes for the lock at one server. It returns a Violation, or nil when ctx ends.
func (l *Lock) Contend(ctx context.Context, server Server, rng *rand.Rand) error {
	c := NewClient(server, 1)
	c.API.Timeout = l.Timeout
	defer c.API.CloseIdleConnections()
	for sleep.For(ctx, RandomDuration(rng, leasePause)) == nil {
		if rng.IntN(8) == 0 {
			l.writeWitness(ctx, c, fmt.Sprintf("%s/witness/%x", l.Key, rng.Uint64()))
		}
		resp, r := l.send(ctx, c, "lock", http.MethodPut, l.Key, leaseTTL, "If-None-Match", "*")
		if r.Result != OK {
			continue
		}
		token, err := register.ParseStamp(strings.Trim(resp.ETag(), `"`))
		if err != nil {
			return Violation(fmt.Sprintf("the lock %s was given without a fencing token: %v", l.Key, err))
		}
		h := hold{token: token, acquired: r.Ended, until: r.Began.Add(leaseTTL)}
		err = l.keep(ctx, c, rng, &h, resp.ETag())
		l.mu.Lock()
		l.holds = append(l.holds, h)
		l.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return nil
}

// keep renews the lease a few times, some of them at its very end. Then it releases or abandons the lock.
func (l *Lock) keep(ctx context.Context, c Client, rng *rand.Rand, h *hold, etag string) error {
	for rng.IntN(4) > 0 {
		wait := RandomDuration(rng, leasePause)
		if rng.IntN(4) == 0 {
			wait = time.Until(h.until) - RandomDuration(rng, 4*leaseSlack)
		}
		if sleep.For(ctx, wait) != nil {
			break
		}
		kind, method, ttl := "renew", http.MethodPatch, leaseTTL
		if rng.IntN(2) == 0 {
			kind, method, ttl = "unlock", http.MethodDelete, 0
		}
		resp, r := l.send(ctx, c, kind, method, l.Key, ttl, "If-Match", etag)
		switch left := h.until.Sub(r.Ended); {
		case r.Result == Refused && left > leaseSlack:
			return Violation(fmt.Sprintf("the lease of %s ended at least %v early: %s got %v at %s", l.Key, left, kind, resp, c.Host))
		case method == http.MethodDelete && r.Began.Before(h.until):
			h.until = r.Began
		}
		if method == http.MethodDelete || r.Result != OK {
			break
		}
		etag, h.until = resp.ETag(), r.Began.Add(leaseTTL)
	}
	return nil
}

func (l *Lock) writeWitness(ctx context.Context, c Client, key string) {
	if _, r := l.send(ctx, c, "put with ttl", http.MethodPut, key, witnessTTL, "If-None-Match", "*"); r.Result == OK {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.witnesses = append(l.witnesses, key)
	}
}

// send sends one conditional write, and waits for its answer even if ctx ends.
func (l *Lock) send(ctx context.Context, c Client, kind, method, key string, ttl time.Duration, condition, tag string) (Response, Request) {
	request := client.Request{Method: method, Path: client.KeyPath(key), Header: http.Header{condition: {tag}}}
	if ttl > 0 {
		request.Query = url.Values{"ttl": {ttl.String()}}
	}
	r := Request{Kind: kind, Key: key, Server: c.Host, Began: time.Now()}
	resp, err := c.send(context.WithoutCancel(ctx), request)
	r.Ended, r.Cause = time.Now(), CauseOf(resp, err)
	switch {
	case err == nil && resp.Status < http.StatusMultipleChoices:
		r.Result = OK
	case resp.Status == http.StatusPreconditionFailed, resp.Status == http.StatusNotFound:
		r.Result = Refused
	case resp.NothingChanged(), r.Cause == "connection refused":
		r.Result = Failed
	default:
		r.Result = Unknown
	}
	l.OnRequest(r)
	return resp, r
}

// CheckHolders returns how often the lock was held. The error is a Violation unless the holders followed each other in
// the order of their fencing tokens. All contenders must have stopped.
func (l *Lock) CheckHolders() (holds int, _ error) {
	slices.SortFunc(l.holds, func(a, b hold) int { return a.token.Compare(b.token) })
	for i, later := range l.holds {
		for _, earlier := range l.holds[:i] {
			if overlap := earlier.until.Sub(later.acquired); overlap > leaseSlack || earlier.token == later.token {
				return 0, Violation(fmt.Sprintf("the lock %s was given with the token %v, %v before the holder of %v had lost it", l.Key, later.token, overlap, earlier.token))
			}
		}
	}
	return len(l.holds), nil
}

// CheckWitnesses returns how many witnesses there are. The error is a Violation if one is gone, or cannot be read before
// ctx ends. All contenders must have stopped.
func (l *Lock) CheckWitnesses(ctx context.Context, c Client) (int, error) {
	for _, key := range l.witnesses {
		var resp Response
		if err := poll.Await(ctx, func() (err error) {
			if resp, err = c.Get(ctx, key); CauseOf(resp, err) != "" {
				return errors.New(CauseOf(resp, err))
			}
			return nil
		}); err != nil {
			return 0, Violation(fmt.Sprintf("cannot read %s: %v", key, err))
		}
		if resp.Status != http.StatusOK {
			return 0, Violation(fmt.Sprintf("%s has ended before its ttl of %v: %v", key, witnessTTL, resp))
		}
	}
	return len(l.witnesses), nil
}
