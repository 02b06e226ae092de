package api

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// A client could keep a request open long after its token was revoked. So a change of tokens or rules ends the polls,
// streams and lists that it no longer allows. An upload is checked again at the end of its body.
type revocations struct {
	changes atomic.Uint64

	mu   sync.Mutex // guards the field below
	open map[*exchange]func()
}

// Regrant must be called after each change of the tokens or the rules.
func (s *Server) Regrant() {
	r := &s.revocations
	r.changes.Add(1)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, check := range r.open {
		check()
	}
}

// endOnRevocation makes the request's context end when its grant no longer holds. The caller must call the result.
func (x *exchange) endOnRevocation() (stop func()) {
	ctx, cancel := context.WithCancelCause(x.ctx)
	granted, r := x.ranges(), &x.server.revocations
	again := x.twin()
	check := func() {
		if err := again.route.grant(again); err != nil {
			cancel(err)
		} else if !slices.Equal(again.ranges(), granted) {
			cancel(refuse(errcode.Unavailable, "the prefixes of the token have changed; ask again"))
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.open == nil {
		r.open = map[*exchange]func(){}
	}
	if x.ctx, r.open[x] = ctx, check; r.changes.Load() != x.grantedAt {
		check()
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.open, x)
	}
}

// ranges returns the keys to which the grant has confined a list or a stream.
func (x *exchange) ranges() []string {
	var q listing.Query
	if x.watched != nil {
		q = *x.watched
	} else if x.listing != nil {
		q = x.listing.query
	}
	return narrowedTo(q)
}

// revocation returns the refusal for which endOnRevocation has ended the request, or nil.
func (x *exchange) revocation() error {
	if r, ok := errors.AsType[*refusal](context.Cause(x.ctx)); ok {
		return r
	}
	return nil
}

// twin returns an exchange on which the request's grant can be repeated, without effects on the request.
func (x *exchange) twin() *exchange {
	return &exchange{server: x.server, request: x.request, route: x.route, key: x.key, params: x.params}
}
