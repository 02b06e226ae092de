package api

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/expiry"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
)

const ttlParameter = "ttl"

// lifetime returns the lifetime that a write asks for: that of ?ttl, or else that of the key's prefix. found is false
// if there is neither.
func (x *exchange) lifetime() (l register.Lifetime, found bool, err error) {
	var values []string
	if x.request.URL.RawQuery != "" {
		values = x.request.URL.Query()[ttlParameter]
	}
	feature := "?ttl"
	rule, covered := x.rules().Expire.For(x.key)
	if found = values != nil; found {
		text := strings.Join(values, ",")
		if l.TTL, err = rules.ParseTTL(text); err != nil {
			return l, found, refuse(errcode.BadRequest, "ttl=%.64q is not valid: %v; nothing was changed", text, err)
		}
		if rule.Value.TTL != 0 && l.TTL != 0 && x.request.Header.Get(apitypes.ByRuleHeader) == "true" {
			rule.Value.Left = l.TTL
			l = rule.Value
		}
	} else {
		l, found = rule.Value, covered
		feature = "-expire, which covers this key,"
	}
	if l.TTL != 0 {
		err = x.requireLevel(release.Expiry, feature)
	}
	return l, found, err
}

// patch answers PATCH, which gives a value a new lifetime.
func (x *exchange) patch() error {
	if err := x.checkKeepable(); err != nil {
		return err
	}
	if slices.Equal(x.request.URL.Query()[ttlParameter], []string{"rule"}) {
		return x.applyRule()
	}
	if err := checkQuery(x.request.URL, ttlParameter); err != nil {
		return err
	}
	lifetime, found, err := x.lifetime()
	if err != nil {
		return err
	}
	if !found {
		return refuse(errcode.BadRequest, "PATCH renews a key, and needs a TTL: add ?ttl=30s or ?ttl=never; nothing was changed")
	}
	if err := x.renew(lifetime, func(*register.Record) error { return nil }); err != nil {
		return err
	}
	x.WriteHeader(http.StatusOK)
	return nil
}

// renew writes the value again with a new lifetime, unless check returns an error. It sets the response's headers.
func (x *exchange) renew(lifetime register.Lifetime, check func(*register.Record) error) error {
	if n, _ := x.body.Read(make([]byte, 1)); n > 0 || x.request.ContentLength > 0 {
		return refuse(errcode.BadRequest, "PATCH only renews a key, and takes no body: write a new value with PUT; nothing was changed")
	}
	condition, err := writeConditionOf(x.request.Header)
	if err != nil {
		return err
	}
	outcome, err := expiry.Renew(x.ctx, x.keys(), x.key, lifetime, func(current *register.Record) error {
		if _, err := condition.checkWrite(current); err != nil {
			return err
		}
		if err := check(current); err != nil {
			return err
		}
		if lifetime.ByRule && tfstate.IsLock(current.MediaType()) {
			return refuse(errcode.Conflict, "the rules of -expire do not apply to a lock; nothing was changed")
		}
		return x.acquireTransfer(current.Value.Length)
	})
	if errors.Is(err, expiry.ErrAbsent) {
		return refuse(errcode.NotFound, "the key has no value: it has expired, was deleted or never existed; nothing was changed")
	}
	if err != nil {
		return err
	}
	x.Header()[etagHeader] = []string{entityTag(outcome.Version)}
	x.setTTLHeader(lifetime.TTL)
	return nil
}

// setTTL tells the client how long a value that was read has left, if it expires.
func (x *exchange) setTTL(record *register.Record) {
	left, _ := x.server.config.TimeLeft(record)
	x.setTTLHeader(left)
}

func (x *exchange) setTTLHeader(left time.Duration) {
	if left > 0 {
		x.Header()[apitypes.TTLHeader] = []string{strconv.FormatInt(max(int64(left.Round(time.Second)/time.Second), 1), 10)}
	}
}
