package api

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/rules"
)

func TestUploadUnderWayEscapesNoRule(t *testing.T) {
	keep := func(d time.Duration) rules.Table {
		return rules.Table{Keep: rules.List[time.Duration]{{Prefix: "k", Value: d}}}
	}
	quota := func(n int64) rules.Table {
		return rules.Table{Quota: rules.List[rules.Quota]{{Value: rules.Quota{Bytes: n}}}}
	}
	none, expire := rules.Table{}, rules.Table{Expire: rules.List[register.Lifetime]{{Value: register.Lifetime{TTL: time.Hour, ByRule: true}}}}
	for _, tc := range []struct {
		name, target  string
		before, after rules.Table
		isRefused     bool
	}{
		{"a new -keep", "/k", none, keep(time.Hour), true},
		{"a longer -keep", "/k", keep(time.Minute), keep(time.Hour), true},
		{"another prefix", "/other", none, keep(time.Hour), false},
		{"a new -expire", "/k", none, expire, true},
		{"a dropped -expire", "/k", expire, none, true},
		{"a TTL of its own", "/k?ttl=never", none, expire, false},
		{"a new quota", "/k", none, quota(1), true},
		{"a smaller quota", "/k", quota(2), quota(1), true},
		{"a larger quota", "/k", quota(1), quota(2), false},
	} {
		keys, table := &memKeys{}, &tc.before
		c := testConfig(keys, nil)
		c.Rules = func() *rules.Table { return table }
		s := newTestServer(t, c)
		r := callHandler(s, "PUT", tc.target, nil, cas.AtEnd(strings.NewReader("v"), 1, func() error { table = &tc.after; s.Regrant(); return nil }))
		if (r.Code == http.StatusTooManyRequests) != tc.isRefused || (keys.count("v") == 0) != tc.isRefused {
			t.Errorf("%s: %d %s, and %d values are stored", tc.name, r.Code, r.Body, keys.count("v"))
		}
	}
}
