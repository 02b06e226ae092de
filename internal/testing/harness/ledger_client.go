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

	"github.com/estorajed/estorajed/internal/base/sleep"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// A LedgerClient is a test client that works on many keys of its own. Most keys are written once and left alone, and a
// few are written again or deleted. No other client writes any of the keys, so each answer can be checked against a
// ledger of the client's own writes (one KeyLedger per key). The client's methods are not safe for concurrent use,
// except Keys.
type LedgerClient struct {
	Lists bool // it lists its keys, too, now and then and in Audit

	clients       []Client // used round-robin
	ledgers       []*KeyLedger
	prefix        string
	keyLimit      int
	rng           *rand.Rand
	onRequestDone func(Request)
	keyCount      atomic.Int64
}

// NewLedgerClient returns a client whose keys begin with the given prefix. The client writes at most maxKeys keys. The
// timeout applies to each request, and onRequest is called after each request.
func NewLedgerClient(servers []Server, prefix string, maxKeys int, timeout time.Duration, rng *rand.Rand, onRequest func(Request)) *LedgerClient {
	lc := &LedgerClient{prefix: prefix, keyLimit: maxKeys, rng: rng, onRequestDone: onRequest}
	for _, s := range servers {
		c := NewClient(s, 1)
		c.API.Timeout = timeout
		lc.clients = append(lc.clients, c)
	}
	return lc
}

// Keys returns how many keys the client has written.
func (lc *LedgerClient) Keys() int { return int(lc.keyCount.Load()) }

// These are the percentages of requests that read, overwrite or delete an existing key. The other requests write a new
// key, until keyLimit is reached.
const (
	ledgerReadPercent      = 35
	ledgerOverwritePercent = 10
	ledgerDeletePercent    = 10
)

const ledgerListOneIn = 50

// Run sends requests until ctx ends or an answer violates a guarantee of the product. Between requests it waits for a
// random time of up to maxPause, or up to maxBackoff after a failure.
func (lc *LedgerClient) Run(ctx context.Context, maxPause, maxBackoff time.Duration) error {
	for n := 0; ctx.Err() == nil; n++ {
		wait := maxPause
		if err := lc.step(context.WithoutCancel(ctx), lc.clients[n%len(lc.clients)]); err != nil {
			if v := Violation(""); errors.As(err, &v) {
				return err
			}
			wait = maxBackoff
		}
		_ = sleep.For(ctx, RandomDuration(lc.rng, wait))
	}
	return nil
}

func (lc *LedgerClient) step(ctx context.Context, c Client) error {
	if lc.Lists && lc.rng.IntN(ledgerListOneIn) == 0 {
		return lc.checkList(ctx, c)
	}
	roll := lc.rng.IntN(100)
	if roll >= ledgerReadPercent+ledgerOverwritePercent+ledgerDeletePercent && len(lc.ledgers) < lc.keyLimit || len(lc.ledgers) == 0 {
		ledger := &KeyLedger{Key: fmt.Sprintf("%s%d", lc.prefix, len(lc.ledgers))}
		lc.ledgers = append(lc.ledgers, ledger)
		lc.keyCount.Store(int64(len(lc.ledgers)))
		return lc.put(ctx, c, ledger)
	}
	ledger := lc.ledgers[lc.rng.IntN(len(lc.ledgers))]
	switch {
	case roll < ledgerReadPercent || roll >= ledgerReadPercent+ledgerOverwritePercent+ledgerDeletePercent || !ledger.IsCertain():
		return lc.read(ctx, c, ledger)
	case roll < ledgerReadPercent+ledgerOverwritePercent:
		return lc.put(ctx, c, ledger)
	}
	ledger.BeginWrite(false)
	began := time.Now()
	resp, err := c.Delete(ctx, ledger.Key)
	return lc.recordResponse(c, "delete", began, ledger, resp, err)
}

func (lc *LedgerClient) put(ctx context.Context, c Client, ledger *KeyLedger) error {
	size := lc.rng.IntN(SmallMax)
	if lc.rng.IntN(100) < Mix[OpPutLarge] {
		size = LargeMin + lc.rng.IntN(LargeMax-LargeMin)
	}
	s := ledger.BeginWrite(true)
	began := time.Now()
	resp, err := c.Do(ctx, http.MethodPut, ledger.Key, bytes.NewReader(MakeValue(ledger.Key, s.Seq, size)))
	return lc.recordResponse(c, "put", began, ledger, resp, err)
}

// recordResponse records the answer to a write in the ledger.
func (lc *LedgerClient) recordResponse(c Client, kind string, began time.Time, ledger *KeyLedger, resp Response, err error) error {
	r := Request{Kind: kind, Key: ledger.Key, Server: c.Host, Began: began, Ended: time.Now(), Cause: CauseOf(resp, err)}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		ledger.RejectWrite()
		r.Result = Failed
	case err != nil:
		ledger.Note("%v", err)
		r.Result = Unknown
	case resp.Status < http.StatusMultipleChoices:
		ledger.AckWrite(resp.ETag())
	case resp.NothingChanged() || resp.Status < http.StatusInternalServerError:
		err = fmt.Errorf("write %.60q: %s", ledger.Key, resp)
		ledger.RejectWrite()
		r.Result = Failed
	default:
		err = fmt.Errorf("write %.60q: %s", ledger.Key, resp)
		ledger.Note("answer %d", resp.Status)
		r.Result = Unknown
	}
	lc.onRequestDone(r)
	return err
}

func (lc *LedgerClient) read(ctx context.Context, c Client, ledger *KeyLedger) error {
	began := time.Now()
	resp, err := c.Get(ctx, ledger.Key)
	r := Request{Kind: "get", Key: ledger.Key, Server: c.Host, Began: began, Ended: time.Now(), Cause: CauseOf(resp, err)}
	if err == nil {
		err = ledger.Check(resp)
	}
	if v := Violation(""); err != nil && !errors.As(err, &v) {
		r.Result = Failed
	}
	lc.onRequestDone(r)
	return err
}

// Audit reads every key from s and checks the answers against the ledger. It repeats each read until there is an
// answer, or ctx ends.
func (lc *LedgerClient) Audit(ctx context.Context, s Server) error {
	c := NewClient(s, 1)
	defer c.API.CloseIdleConnections()
	var errs []error
	if lc.Lists {
		var v Violation
		errs = append(errs, poll.Await(ctx, func() error {
			if err := lc.checkList(ctx, c); !errors.As(err, &v) {
				return err
			}
			return nil
		}))
		if v != "" {
			errs = append(errs, v)
		}
	}
	for _, ledger := range lc.ledgers {
		var v Violation
		err := poll.Await(ctx, func() error {
			resp, err := c.Get(ctx, ledger.Key)
			if err == nil {
				err = ledger.Check(resp)
			}
			if errors.As(err, &v) {
				errs = append(errs, fmt.Errorf("at %s: %w", s.Address(), err))
				return nil
			}
			return err
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("at %s: %w", s.Address(), err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return errors.Join(errs...)
}
