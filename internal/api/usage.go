package api

import (
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/model/usage"
)

// top answers with the busiest tokens, addresses and keys. Even an admin sees only the keys that it may read.
func (x *exchange) top() error {
	isAdmin := reporter(x) == nil
	top := x.server.config.Top(usage.Viewer{Admin: isAdmin, Token: x.tokenName, MayRead: func(k string) bool { return readKeyNamed(x, key.Key(k)) == nil }})
	for i, l := range top.Keys {
		top.Keys[i].Name = EscapeKey(key.Key(l.Name))
	}
	x.sendReport(top)
	return nil
}

// events answers with the cluster's timeline. The parameter since is a time, or how long ago.
func (x *exchange) events() error {
	period := time.Duration(math.MaxInt64)
	if since := x.request.URL.Query().Get("since"); since != "" {
		var err error
		if at, timeErr := time.Parse(time.RFC3339, since); timeErr == nil {
			now, _ := x.server.config.Now()
			period = now.Sub(at)
		} else if period, err = rules.ParseDuration(since); err != nil {
			return refuse(errcode.BadRequest, "since is %.64q; write 20m, 3h or 2d for so long ago, or a time such as 2026-12-24T18:00:00Z", since)
		}
	}
	t, _ := x.server.config.Timeline(x.viewer(), max(period, 0))
	x.sendReport(t)
	return nil
}

func (x *exchange) viewer() apitypes.Viewer {
	return apitypes.Viewer{Admin: reporter(x) == nil, ReadsAll: x.mayRead("")}
}

func (x *exchange) tokenUses() error {
	x.sendReport(x.server.config.TokenUses())
	return nil
}

// bugReport answers with an archive that describes all nodes.
func (x *exchange) bugReport() error {
	archive, missing, err := x.server.config.BugReport(x.ctx)
	if err != nil {
		return err
	}
	h := x.Header()
	h["Content-Type"], h["X-Content-Type-Options"], h["Cache-Control"] = []string{"application/gzip"}, nosniff, []string{"no-store"}
	h.Set(apitypes.MissingHeader, strings.Join(missing, ", "))
	x.WriteHeader(http.StatusOK)
	if _, err := x.Write(archive); err != nil {
		return &clientGoneError{err}
	}
	return nil
}
