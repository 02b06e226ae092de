package api

import (
	"net/http"
	"strings"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/feature/quota"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// rules returns the rules for prefixes that are in use.
func (x *exchange) rules() *rules.Table { return x.server.config.Rules() }

// requireLevel refuses a request while some member's release lacks a feature. The feature is named as the client wrote
// it, such as "?ttl".
func (x *exchange) requireLevel(level release.Level, feature string) error {
	if old := x.server.config.MembersBelow(level); len(old) > 0 {
		return refuse(errcode.UpgradeRequired, "%s works only when all nodes support it: upgrade %s; nothing was done", feature, strings.Join(old, ", "))
	}
	return nil
}

// checkUploadRules refuses an upload that would escape a rule which has come into force since it began.
func (x *exchange) checkUploadRules() error {
	if x.uploadRules == nil {
		return nil
	}
	old, now := x.uploadRules, x.rules()
	oldExpire, _ := old.Expire.For(x.key)
	expire, _ := now.Expire.For(x.key)
	oldQuota, _ := old.Quota.For(x.key)
	limit, _ := now.Quota.For(x.key)
	var flag string
	switch {
	case old.KeepFor(x.key) != now.KeepFor(x.key):
		flag = "-keep"
	case oldExpire.Value != expire.Value && !x.request.URL.Query().Has(ttlParameter):
		flag = "-expire"
	case limit.Value.Bytes != 0 && (oldQuota.Value.Bytes == 0 || oldQuota.Value.Bytes > limit.Value.Bytes || oldQuota.Prefix != limit.Prefix):
		flag = "-quota"
	default:
		return nil
	}
	return new(refusal(afterConflict("the rule of " + flag + " for this key has changed during the upload; nothing was stored")))
}

// WithoutSlot implements register.Client. So one prefix's full quota holds up no other prefix.
func (x *exchange) WithoutSlot(wait func()) error {
	sem := x.slot.Load()
	x.release()
	queued := timing.Begin(x.ctx)
	wait()
	queued.End(timing.Queue)
	if sem == nil {
		return nil
	}
	return x.acquire(sem)
}

// countForPrefix counts a finished request for a key. A HEAD is neither hit nor miss: caches send one before they write.
func (x *exchange) countForPrefix(status int) {
	count, method := x.server.config.CountRequest, x.request.Method
	switch {
	case x.route.label != RouteKey || x.key == "":
	case status == http.StatusForbidden || status == http.StatusRequestEntityTooLarge || status == http.StatusInsufficientStorage:
		count(x.key, quota.Refused, 0, 0)
	case method == http.MethodGet && status == http.StatusNotFound:
		count(x.key, quota.Miss, 0, 0)
	case status >= http.StatusBadRequest:
	case method == http.MethodGet:
		count(x.key, quota.Hit, 0, x.bytesWritten)
	case method == http.MethodPut || method == http.MethodPost:
		count(x.key, quota.Write, x.body.bytesRead, 0)
	case method == http.MethodDelete:
		count(x.key, quota.Delete, 0, 0)
	}
}

// mayRead reports whether the client's token may read all keys with a prefix, or at least the rules for them.
func (x *exchange) mayRead(prefix string) bool {
	return readKeyNamed(x, key.Key(prefix)) == nil || x.server.config.Policy != nil && x.server.config.Policy.Held() && policyToken(x) == nil
}
