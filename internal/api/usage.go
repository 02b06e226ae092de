package api

import (
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/key"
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
