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
		a, _ := c.Expire.For("a/k")
		b, _ := c.Expire.For("b/k")
		if err != nil || a.TTL != time.Hour || !a.Renew || b.TTL != 2*time.Hour || b.Renew {
			t.Errorf("%q: %+v, %v", tc, c.Expire, err)
		}
	}
}
