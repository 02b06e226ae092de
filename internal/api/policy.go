package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Policy holds the cluster's tokens and rules. A change returns once the reachable nodes obey it. by names the token
// that makes the change. Errors: *errcode.Error.
type Policy interface {
	Held() bool // whether the cluster holds any
	// Current returns what this node obeys. The policy is nil unless the record is held.
	Current() (policy.Record, *policy.Policy)
	// Replace makes next the policy, provided that the present one has this serial. See policy.Policy.Succeed.
	Replace(ctx context.Context, by string, serial uint64, next *policy.Policy, revive bool) (apitypes.Spread, error)
	// Adopt makes a policy of what the nodes use now, and Drop returns to that.
	Adopt(ctx context.Context, by string) (apitypes.Spread, error)
	Drop(ctx context.Context, by string) (apitypes.Spread, error)
}

var errNoPolicy = refuse(errcode.NotFound, "each node of this cluster has its own tokens and rules: 'sudo estorajed policy adopt' on a node moves them into the cluster")

// getPolicy answers with the policy as YAML, or with format=json as a list for the page.
func (x *exchange) getPolicy() error {
	record, p := x.server.config.Policy.Current()
	if p == nil {
		return errNoPolicy
	}
	h := x.Header()
	h.Set("ETag", fmt.Sprintf(`"%d"`, record.Serial))
	if x.request.URL.Query().Get("format") == "json" {
		x.sendReport(describePolicy(p))
		return nil
	}
	h["Content-Type"], h["X-Content-Type-Options"], h["Cache-Control"] = []string{apitypes.PolicyType}, nosniff, []string{"no-store"}
	if _, err := io.WriteString(x, record.Text); err != nil {
		return &clientGoneError{err}
	}
	return nil
}

func describePolicy(p *policy.Policy) apitypes.Policy {
	d := apitypes.Policy{Open: p.Open, Tokens: []apitypes.Token{}, Rules: []apitypes.Rule{}}
	for _, t := range p.Sorted() {
		token := apitypes.Token{Name: t.Name, Grants: policy.Grants(t)}
		if !t.Expires.IsZero() {
			token.Expires = t.Expires.Format(time.RFC3339)
		}
		d.Tokens = append(d.Tokens, token)
	}
	flags := map[string][]string{}
	for _, kind := range rules.Kinds {
		for prefix, text := range p.Rules.Texts(kind) {
			flags[prefix] = append(flags[prefix], "-"+kind+"="+rules.Quote(text))
		}
	}
	for _, prefix := range p.Rules.Prefixes() {
		d.Rules = append(d.Rules, apitypes.Rule{Path: rules.Escape(prefix), Flags: flags[prefix]})
	}
	return d
}

// changePolicy replaces the policy with PUT, adopts one with POST, and drops it with DELETE.
func (x *exchange) changePolicy() (err error) {
	var spread apitypes.Spread
	switch holder := x.server.config.Policy; x.request.Method {
	case http.MethodPost:
		spread, err = holder.Adopt(x.ctx, x.tokenName)
	case http.MethodDelete:
		spread, err = holder.Drop(x.ctx, x.tokenName)
	default:
		spread, err = x.replacePolicy()
	}
	if err == nil {
		x.sendReport(spread)
	}
	return err
}

// replacePolicy needs If-Match, so that nobody undoes another's change without having seen it.
func (x *exchange) replacePolicy() (none apitypes.Spread, err error) {
	serial, err := strconv.ParseUint(strings.Trim(x.request.Header.Get("If-Match"), `W/"`), 10, 64)
	if err != nil {
		return none, refuse(errcode.BadRequest, "send the ETag of GET %s as If-Match; nothing was changed", routePolicy)
	}
	text, err := x.readShortBody(4 * policy.BytesMax)
	if err != nil {
		return none, err
	}
	next, err := policy.Parse(text)
	if err != nil {
		return none, refuse(errcode.BadValue, "the policy: %v; nothing was changed", err)
	}
	if x.request.Header.Get(apitypes.RecoverHeader) != "" { // the recover of 0.6 only leaves the line out
		next.EndsRestoring = !next.Restoring
	}
	return x.server.config.Policy.Replace(x.ctx, x.tokenName, serial, next, x.request.URL.Query().Get("revive") == "true")
}
