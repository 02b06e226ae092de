package node

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func (s *testNode) awaitOverview(what string, holds func(o *apitypes.Overview) bool) *apitypes.Overview {
	s.t.Helper()
	var o apitypes.Overview
	poll.Until(s.t, time.Minute, func() error {
		_, body := s.call("GET", "/_overview", "")
		o = apitypes.Overview{}
		if err := json.Unmarshal([]byte(body), &o); err != nil || len(o.Members) == 0 || !holds(&o) {
			return fmt.Errorf("the overview does not show %s: %s", what, body)
		}
		return nil
	})
	return &o
}

func TestOverviewFollowsTheCluster(t *testing.T) {
	configs := threeNodeConfigs(t)
	first := startNode(t, configs[0]())
	if o := first.awaitOverview("itself", func(*apitypes.Overview) bool { return true }); o.Severity != "outage" || o.Ring == nil || o.Waiting == "" {
		t.Errorf("while the cluster forms: %+v", o)
	}
	second, third := startNode(t, configs[1]()), startNode(t, configs[2]())
	first.waitReady()
	third.waitReady()
	second.waitReady().expect("PUT", "/k", "v", 201, "")
	o := first.awaitOverview("the write at n2", func(o *apitypes.Overview) bool {
		m := o.Members
		return o.Severity == "ok" && m[1].Traffic != nil && m[1].Traffic.Requests == 1 && m[2].Storage != nil && m[2].Storage.Keys == 1
	})
	if o.Summary[0] != "3 of 3 nodes serve. All keys can be served." || len(o.Advice) != 0 || o.Members[0].Traffic.Requests != 0 {
		t.Errorf("while all is well, and n1 was only polled: %+v", o)
	}
	if err := third.stop(); err != nil {
		t.Fatal(err)
	}
	o = first.awaitOverview("n3 as down", func(o *apitypes.Overview) bool { return o.Members[2].State == "down" && o.Severity == "warning" })
	partitions := 0
	for _, span := range o.Ring {
		if partitions += span.Count; span.State != "degraded" || !strings.Contains(strings.Join(span.Missing, " "), "n3") {
			t.Errorf("with n3 down: %+v", span)
		}
	}
	if partitions != o.Degraded || o.Members[2].Traffic != nil || !strings.HasPrefix(o.Advice[0].Text, "Start n3") {
		t.Errorf("with n3 down: %+v", o)
	}
}
