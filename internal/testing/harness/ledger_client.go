package harness

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"
)

// A LedgerClient is a test client that works on many keys of its own. Most keys are written once and left alone, and a
// few are written again or deleted. No other client writes them, so each answer can be checked against a ledger of the
// client's own writes (one Account per key). The client's methods are not safe for concurrent use, except Keys.
type LedgerClient struct {
	clients       []Client // used round-robin
	accounts      []*Account
	prefix        string
	keyLimit      int
	rng           *rand.Rand
	onRequestDone func(Request)
	keys          atomic.Int64
}

// NewLedgerClient returns a client whose keys begin with the given prefix. The client writes at most maxKeys keys. The
// timeout applies to each request, and onRequest is called after each request.
func NewLedgerClient(servers []Server, prefix string, maxKeys int, timeout time.Duration, rng *rand.Rand, onRequest func(Request)) *LedgerClient {
	k := &LedgerClient{prefix: prefix, keyLimit: maxKeys, rng: rng, onRequestDone: onRequest}
	for _, s := range servers {
		c := NewClient(s, 1)
		c.HTTP.Timeout = timeout
		k.clients = append(k.clients, c)
	}
	return k
}

// Keys returns how many keys the client has written.
func (k *LedgerClient) Keys() int { return int(k.keys.Load()) }

// These are the percentages of steps that read, write or delete an existing key. The other steps write a new key.
const (
	ledgerReads   = 35
	ledgerAnew    = 10
	ledgerDeletes = 10
)

// Work sends requests until ctx ends or an answer violates a guarantee of the product. Between requests it waits for a
// random time of up to maxPause, or up to maxBackoff after a failure.
func (k *LedgerClient) Work(ctx context.Context, maxPause, maxBackoff time.Duration) error {
	for n := 0; ctx.Err() == nil; n++ {
		wait := maxPause
		if err := k.step(context.WithoutCancel(ctx), k.clients[n%len(k.clients)]); err != nil {
			if v := Violation(""); errors.As(err, &v) {
				return err
			}
			wait = maxBackoff
		}
		select {
		case <-ctx.Done():
		case <-time.After(UpTo(k.rng, wait)):
		}
	}
	return nil
}

func (k *LedgerClient) step(ctx context.Context, c Client) error {
	what := k.rng.IntN(100)
	if what >= ledgerReads+ledgerAnew+ledgerDeletes && len(k.accounts) < k.keyLimit || len(k.accounts) == 0 {
		a := &Account{Key: fmt.Sprintf("%s%d", k.prefix, len(k.accounts))}
		k.accounts = append(k.accounts, a)
		k.keys.Store(int64(len(k.accounts)))
		return k.put(ctx, c, a)
	}
	a := k.accounts[k.rng.IntN(len(k.accounts))]
	switch {
	case what < ledgerReads || what >= ledgerReads+ledgerAnew+ledgerDeletes || !a.Certain():
		return k.read(ctx, c, a)
	case what < ledgerReads+ledgerAnew:
		return k.put(ctx, c, a)
	}
	a.Next(false)
	began := time.Now()
	got, err := c.Delete(ctx, a.Key)
	return k.conclude(c, "delete", began, a, got, err)
}

func (k *LedgerClient) put(ctx context.Context, c Client, a *Account) error {
	size := k.rng.IntN(SmallMax)
	if k.rng.IntN(100) < Mix[OpPutLarge] {
		size = LargeMin + k.rng.IntN(LargeMax-LargeMin)
	}
	s := a.Next(true)
	began := time.Now()
	got, err := c.Do(ctx, http.MethodPut, a.Key, bytes.NewReader(MakeValue(a.Key, s.Seq, size)))
	return k.conclude(c, "put", began, a, got, err)
}

// conclude records the answer to a write in the ledger.
func (k *LedgerClient) conclude(c Client, kind string, began time.Time, a *Account, got Answer, err error) error {
	r := Request{Kind: kind, Key: a.Key, Server: c.Host, Began: began, Ended: time.Now(), Cause: CauseOf(got, err)}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		a.Refuse()
		r.Result = Failed
	case err != nil:
		a.Note("%v", err)
		r.Result = Unknown
	case got.Status < http.StatusMultipleChoices:
		a.Settle(got.ETag())
	case got.Untouched() || got.Status < http.StatusInternalServerError:
		err = fmt.Errorf("write %.60q: %s", a.Key, got)
		a.Refuse()
		r.Result = Failed
	default:
		err = fmt.Errorf("write %.60q: %s", a.Key, got)
		a.Note("answer %d", got.Status)
		r.Result = Unknown
	}
	k.onRequestDone(r)
	return err
}

func (k *LedgerClient) read(ctx context.Context, c Client, a *Account) error {
	began := time.Now()
	got, err := c.Get(ctx, a.Key)
	r := Request{Kind: "get", Key: a.Key, Server: c.Host, Began: began, Ended: time.Now(), Cause: CauseOf(got, err)}
	if err == nil {
		err = a.Check(got)
	}
	if v := Violation(""); err != nil && !errors.As(err, &v) {
		r.Result = Failed
	}
	k.onRequestDone(r)
	return err
}

// Audit reads every key from s and checks the answers against the ledger. It repeats each read until there is an
// answer, or ctx ends.
func (k *LedgerClient) Audit(ctx context.Context, s Server) error {
	c := NewClient(s, 1)
	defer c.HTTP.CloseIdleConnections()
	var broken []error
	for _, a := range k.accounts {
		var v Violation
		err := Await(ctx, func() error {
			got, err := c.Get(ctx, a.Key)
			if err == nil {
				err = a.Check(got)
			}
			if errors.As(err, &v) {
				broken = append(broken, fmt.Errorf("at %s: %w", s.Address(), err))
				return nil
			}
			return err
		})
		if err != nil {
			broken = append(broken, fmt.Errorf("at %s: %w", s.Address(), err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(broken...)
}
