package api

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/tfstate"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
)

// errNoWrite ends a renewal that is not needed, or is only a dry run.
var errNoWrite = errors.New("the key is not to be written")

// applyRule answers PATCH with ttl=rule, which gives a value the lifetime that a write would get today.
func (x *exchange) applyRule() error {
	if err := checkQuery(x.request.URL, ttlParameter, "dry-run", "own", "rules"); err != nil {
		return err
	}
	query, table := x.request.URL.Query(), x.rules()
	for _, name := range []string{"dry-run", "own"} {
		if text := strings.Join(query[name], ","); query.Has(name) && text != "true" && text != "false" {
			return refuse(errcode.BadRequest, "%s is %.64q; it must be true or false; nothing was changed", name, text)
		}
	}
	rule, _ := table.Expire.For(x.key)
	result := apitypes.RuleResult{ExpireSeconds: rule.Value.TTL.Seconds(), Rules: table.Digest()}
	if query.Has("rules") && query.Get("rules") != result.Rules {
		return refuse(errcode.Conflict, "this node's rules for prefixes have changed, or differ from another node's: see 'estorajed status'; the key was not changed")
	}
	if rule.Value.TTL != 0 {
		if err := x.requireLevel(release.Expiry, "-expire, which covers this key,"); err != nil {
			return err
		}
	}
	err := x.renew(rule.Value, func(current *register.Record) error {
		result.OwnTTL = current.Deadline() != 0 && !current.RuleLifetime().ByRule
		if result.Effect = effectOf(rule.Value, current); result.OwnTTL && result.Effect.Writes() && query.Get("own") != "true" {
			result.Effect = apitypes.KeptOwnTTL
		}
		if !result.Effect.Writes() || query.Get("dry-run") == "true" {
			x.Header()[etagHeader] = []string{entityTag(current.Version)}
			return errNoWrite
		}
		return nil
	})
	if err != nil && !errors.Is(err, errNoWrite) {
		return err
	}
	x.Header().Set("Content-Type", "application/json")
	x.WriteHeader(http.StatusOK)
	_ = json.NewEncoder(x).Encode(result) // it fails only if the client has gone
	return nil
}

func effectOf(rule register.Lifetime, current *register.Record) apitypes.RuleEffect {
	rule.TTL = rule.TTL.Truncate(time.Millisecond) // as a record stores it
	switch {
	case tfstate.IsLock(current.MediaType()):
		return apitypes.KeptLock
	case current.Deadline() == 0 && rule.TTL != 0:
		return apitypes.DeadlineAdded
	case current.Deadline() != 0 && rule.TTL == 0:
		return apitypes.DeadlineRemoved
	case current.RuleLifetime() != rule:
		return apitypes.DeadlineReplaced
	}
	return apitypes.KeptCurrent
}
