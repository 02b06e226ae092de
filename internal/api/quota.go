package api

import (
	"io"
	"net/http"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/quota"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/rules"
)

// rules returns the rules for prefixes that are in use.
func (x *exchange) rules() *rules.Table {
	if ledger := x.server.config.Ledger; ledger != nil {
		return ledger.Rules()
	}
	return &rules.Table{}
}

// writeWithinQuota is write, unless the value does not fit into the quota of its prefix.
func (x *exchange) writeWithinQuota(change register.Change, value io.Reader, size int64) (register.Outcome, error) {
	ledger := x.server.config.Ledger
	if ledger == nil || len(ledger.Rules().Quota) == 0 || change.IsLease(size) { // locks pass any quota
		return x.write(change, value, size)
	}
	upload, err := ledger.Admit(x.ctx, x.key, size, x.aside)
	defer upload.Release()
	if err != nil {
		x.discardRefusedBody()
		return register.Outcome{}, err
	}
	if size < 0 {
		value = upload.Metered(value)
	}
	return x.write(change, value, size)
}

// aside runs a wait without the request's slot, so that one prefix's full quota holds up no other prefix.
func (x *exchange) aside(wait func()) error {
	sem := x.slot.Load()
	x.release()
	wait()
	if sem == nil {
		return nil
	}
	return x.acquire(sem)
}

// countForPrefix counts a finished request for a key. A HEAD is neither hit nor miss: caches send one before they write.
func (x *exchange) countForPrefix(status int) {
	ledger, method := x.server.config.Ledger, x.request.Method
	switch {
	case ledger == nil || x.route.label != RouteKey || x.key == "":
	case status == http.StatusForbidden || status == http.StatusRequestEntityTooLarge || status == http.StatusInsufficientStorage:
		ledger.CountRequest(x.key, quota.Refused, 0, 0)
	case method == http.MethodGet && status == http.StatusNotFound:
		ledger.CountRequest(x.key, quota.Miss, 0, 0)
	case status >= http.StatusBadRequest:
	case method == http.MethodGet:
		ledger.CountRequest(x.key, quota.Hit, 0, x.bytesWritten)
	case method == http.MethodPut || method == http.MethodPost:
		ledger.CountRequest(x.key, quota.Write, x.body.bytesRead, 0)
	case method == http.MethodDelete:
		ledger.CountRequest(x.key, quota.Delete, 0, 0)
	}
}

// mayRead reports whether the client's token may read all keys with a prefix.
func (x *exchange) mayRead(prefix string) bool { return readKeyNamed(x, key.Key(prefix)) == nil }
