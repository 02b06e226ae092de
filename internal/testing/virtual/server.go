package virtual

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/feature/chain"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/retention"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// buildChain stacks the rules of a write on the coordinator, as package node does.
func (in *incarnation) buildChain() {
	in.chain = chain.New(chain.Config{
		Keys: in.coord, Rules: in.rules, MembersBelow: noMembers, Observe: func(keys cas.Keys) cas.Keys { return keys },
		Quota: quota.Config{
			List: in.newLister(false).List, Read: in.readRecord, Share: in.share, IsEvictor: in.sweeps,
			Now: func() register.Time { return in.replica.ClockReport().Now },
		},
		Expiry: expiry.Config{Clock: in.median, Sweeps: in.sweeps, Scan: in.store.Scan},
	})
}

// buildServer builds the API for keys, lists and versions. A request for any other route fails the run.
func (in *incarnation) buildServer() (err error) {
	history := retention.History{Rules: retention.RulesOf(in.rules())}
	in.server, err = api.New(api.Config{
		Keys: in.chain.Keys, List: in.newLister(false).List, MaxValueSize: 1 << 20, Rules: in.rules, MembersBelow: noMembers, Now: in.median.Now,
		TimeLeft: in.chain.Expirer.TimeLeft, OnServed: in.chain.Expirer.Served, CountRequest: in.chain.Ledger.CountRequest,
		Destroy: in.chain.Keeper.Destroy, KeptSince: history.Since,
		Writable: func(int64) error { return nil }, PurgesBusy: func() bool { return false },
		Hop:    func(context.Context) (string, int) { return "", 0 },
		Events: api.Events{Panicked: func(_ context.Context, cause any, stack []byte) { in.fail("%v panics: %v\n%s", in.id, cause, stack) }},
	})
	return err
}

func (in *incarnation) rules() *rules.Table { return &in.profile.rules }

func noMembers(release.Level) []string { return nil }

// share returns the part of all partitions that the node holds.
func (in *incarnation) share() (share float64) {
	for _, s := range in.saved.Load().Sets {
		if s.Holds(in.id) {
			share += 1.0 / partitions
		}
	}
	return share
}

func (in *incarnation) readRecord(ctx context.Context, k key.Key) (register.Record, error) {
	rec, body, err := in.coord.Read(ctx, k, false)
	if body != nil {
		body.Close()
	}
	return rec, err
}

// serveHTTP passes a request to the node's API. It fails if the node dies meanwhile, or cuts its response off.
func (in *incarnation) serveHTTP(r *http.Request) (*httptest.ResponseRecorder, error) {
	got := httptest.NewRecorder()
	_, answered, err := send(in, func() (_ register.Outcome, err error) {
		defer func() {
			if cause := recover(); cause != nil {
				err = fmt.Errorf("%v", cause)
			}
		}()
		in.server.ServeHTTP(got, r.WithContext(in.ctx))
		return register.Outcome{}, nil
	})
	if !answered {
		return nil, errDied
	}
	return got, err
}
