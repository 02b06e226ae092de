package config

import (
	"testing"
	"time"
)

func TestExpireTakesSeveralRulesFromEachSource(t *testing.T) {
	files := fakeFiles{"list": "expire:\n  - a/=1h,renew\n  - b/=2h\n", "line": "expire: a/=1h,renew b/=2h\n"}
	for _, tc := range []struct{ args, environ []string }{
		{args: splitArgs("-expire a/=1h,renew -expire=b/=2h")},
		{args: splitArgs("-config list")},
		{args: splitArgs("-config line")},
		{environ: []string{"ESTORAJED_EXPIRE=a/=1h,renew,b/=2h"}},
	} {
		c, err := parse(tc.args, tc.environ, files.read)
		a, _ := c.Rules.Expire.For("a/k")
		b, _ := c.Rules.Expire.For("b/k")
		if err != nil || a.Value.TTL != time.Hour || !a.Value.Renew || b.Value.TTL != 2*time.Hour || b.Value.Renew {
			t.Errorf("%q: %+v, %v", tc, c.Rules.Expire, err)
		}
	}
}
