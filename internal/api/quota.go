package api

import (
	"io"
	"net/http"

	"github.com/estorajed/estorajed/internal/key"
	"github.com/estorajed/estorajed/internal/quota"
	"github.com/estorajed/estorajed/internal/register"
)

// A create-only write that is this small, and has a ttl of its own, is the lease of a lock. Locks pass any quota.
const leaseBytesMax = 512

func isLease(change *register.Change, size int64) bool {
	l := change.Lifetime
	return change.Condition.IfNoneMatch.Any && 0 <= size && size <= leaseBytesMax && !l.ByRule && l.TTL != 0
}

// writeWithinQuota is write, unless the value does not fit into the quota of its prefix.
func (x *exchange) writeWithinQuota(change register.Change, value io.Reader, size int64) (register.Outcome, error) {
	ledger := x.server.config.Ledger
	if ledger == nil || len(ledger.Rules().Quota) == 0 || isLease(&change, size) {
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
