package access

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/access/policy"
	"github.com/estorajed/estorajed/internal/access/token"
	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// Package testing/virtual runs whole clusters of holders.

// A fakeCluster has the holder's node, and others that never change. It is also that node's disk.
type fakeCluster struct {
	holder *Holder
	others []Member
	first  policy.Record
}

func (c *fakeCluster) Update(_ context.Context, next func([]byte, []Member) ([]byte, error)) error {
	record, err := next(c.holder.After(0), c.Members())
	if record != nil {
		c.holder.Learn(record)
	}
	return err
}

func (c *fakeCluster) Members() []Member {
	return append([]Member{{Name: "h1", Level: release.Own, Counts: true, Up: true, InForce: c.holder.Serial(), Saved: c.holder.Saved()}}, c.others...)
}

func (c *fakeCluster) Fetch(context.Context, ring.NodeID) {}

func (c *fakeCluster) OwnSettings() map[ring.NodeID]apitypes.OwnSettings {
	return map[ring.NodeID]apitypes.OwnSettings{0: c.holder.OwnSettings()}
}

func (c *fakeCluster) Load() (policy.Record, bool, error) { return c.first, true, nil }

func (c *fakeCluster) Save(policy.Record) error { return nil }

func (c *fakeCluster) Marked() bool { return c.first.Held() }

func (c *fakeCluster) Mark(bool) error { return nil }

// runHolder must be called in a synctest bubble.
func runHolder(t *testing.T, text string, tokens *token.Tokens, others ...Member) *Holder {
	c := &fakeCluster{others: others, first: policy.Record{Serial: 2, Text: text}}
	c.holder = New(Config{
		Name: "h1", Cluster: c, Disk: c, Tokens: tokens, Rules: &rules.Table{}, Apply: func(*rules.Table) {},
		Now: func() (time.Time, bool) { return time.Now(), true }, Events: Events{Changed: func(Change) {}},
	})
	go func() { _ = c.holder.Run(t.Context()) }()
	return c.holder
}

func TestChangeThatOnlyAMinorityHasSavedIsNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := runHolder(t, "open: true", &token.Tokens{}, Member{Name: "h2", Counts: true}, Member{Name: "h3", Counts: true, Up: true})
		_, err := h.Replace(t.Context(), "me", 2, &policy.Policy{}, false)
		if e, _ := errors.AsType[*errcode.Error](err); e == nil || e.Code != errcode.OutcomeUnknown || !strings.Contains(e.Text, "in force at h1, but only 1 of 3") {
			t.Errorf("got %v", err)
		}
	})
}

func TestExpiredTokenIsRemovedWithoutAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		entry := func(digit string, age time.Duration) string {
			return fmt.Sprintf("{sha256: %s, admin: true, expires: %s}", strings.Repeat(digit, 64), time.Now().Add(-age).Format(time.RFC3339))
		}
		h := runHolder(t, "tokens: {old: "+entry("a", policy.ExpiredKept+time.Hour)+", recent: "+entry("b", time.Hour)+"}", &token.Tokens{})
		time.Sleep(2 * time.Minute)
		if _, p := h.Current(); len(p.Tokens) != 1 || p.Tokens["recent"] == nil || p.Revoked != nil {
			t.Errorf("the policy is\n%s", p.Text())
		}
	})
}

func TestDropChecksANodeThatRequiresTokens(t *testing.T) {
	for text, want := range map[string]string{"tokens: {}": "h1 has no -token-file", "open: true": "h1 has require-tokens: true, unlike the policy"} {
		synctest.Test(t, func(t *testing.T) {
			h := runHolder(t, text, &token.Tokens{IsAlwaysRequired: true})
			if _, err := h.Drop(t.Context(), "me"); err == nil || !strings.Contains(err.Error(), want) || !h.Held() {
				t.Errorf("%s: %v, want %s", text, err, want)
			}
		})
	}
}
