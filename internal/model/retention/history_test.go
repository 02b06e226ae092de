package retention

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
	"github.com/estorajed/estorajed/internal/testing/seeds"
)

const never = -1

func hour(n int) time.Time { return time.Unix(int64(n)*3600, 0) }

// reach returns the hour since which a prefix is complete, at the hour 100.
func reach(h History, prefix string) int {
	if since, ok := h.Since(prefix, true, hour(100)); ok {
		return int(since.Unix() / 3600)
	}
	return never
}

func TestHistoryKnowsHowFarVersionsReach(t *testing.T) {
	for _, tc := range []struct {
		name, key string
		changes   []string // at the hours 0, 90, 95
		want      int
	}{
		{"one rule", "a/", []string{"a/=24h"}, 76},
		{"no rule", "b/", []string{"a/=24h"}, never},
		{"a prefix that is wider than its rule", "a", []string{"a/=24h"}, never},
		{"a shorter rule below", "a/", []string{"a/=24h a/b/=2h"}, 98},
		{"an exemption below", "a/", []string{"=24h a/b/=none"}, never},
		{"an exemption beside", "a/c", []string{"=24h a/b/=none"}, 76},
		{"the rule was added", "a/", []string{"", "a/=24h"}, 90},
		{"it was lengthened", "a/", []string{"a/=1h", "a/=24h"}, 90},
		{"it was lengthened in time", "a/", []string{"a/=20h", "a/=24h"}, 80},
		{"it was shortened", "a/", []string{"a/=24h", "a/=2h"}, 98},
		{"it was missing for a while", "a/", []string{"a/=24h", "", "a/=24h"}, 95},
		{"it was removed", "a/", []string{"a/=24h", ""}, never},
		{"another rule has changed", "a/ \xff", []string{"a/%20=24h", "a/%20=24h b/=1h"}, 76},
		{"an exemption below has ended", "a/", []string{"=24h a/b/=none", "=24h"}, 90},
		{"a wider rule has taken over", "a/", []string{"a/=24h", "=24h"}, 76},
	} {
		var h History
		var released Periods
		for i, text := range tc.changes {
			keep, err := rules.ParseKeep(text)
			if err != nil {
				t.Fatal(err)
			}
			at := hour([]int{0, 90, 95}[i])
			h.Change(RulesOf(&rules.Table{Keep: keep}), at, at)
			released = append(released, Period{From: at, Keep: h.Rules})
		}
		for form, h := range map[string]History{"own": h, "from 0.5": released.History(), "for 0.5": h.Periods(hour(100)).History()} {
			if got := reach(h, tc.key); got != tc.want {
				t.Errorf("%s, %s: since the hour %d, want %d", tc.name, form, got, tc.want)
			}
		}
	}
}

func TestMerge(t *testing.T) {
	day := Rules{"a/": 24 * time.Hour}
	witness := History{Rules: day, Gaps: Rules{}.until(hour(80))}
	late := func(lastWrite int) (h History) { h.Change(day, hour(lastWrite), hour(90)); return h }
	type answers = map[ring.NodeID]History
	for _, tc := range []struct {
		name string
		own  History
		answers
		want int // after a merge at the hour 95
	}{
		{"a new node learns what came before it", History{Rules: day, New: true}, answers{2: witness}, 80},
		{"until then it knows nothing", History{Rules: day, New: true}, answers{2: {Rules: day, New: true}}, 100},
		{"if nobody knows, the history begins", History{Rules: day, New: true}, answers{2: {New: true}, 3: {New: true}}, 95},
		{"a node that was away takes the others' date", late(70), answers{2: witness}, 80},
		{"but not for its own writes", late(85), answers{2: witness}, 85},
		{"nor from one that is just as late", late(70), answers{2: late(70)}, 90},
		{"a member lacks the rule", witness, answers{2: {Rules: Rules{}}}, never},
		{"it is silent", History{Rules: day, Peers: map[ring.NodeID]Rules{2: {}}}, nil, never},
		{"only a peer has heard it", witness, answers{3: {Rules: day, Peers: map[ring.NodeID]Rules{2: {}}}}, never},
		{"it has left", History{Rules: day, Peers: map[ring.NodeID]Rules{4: {}}}, nil, 95},
		{"an older release has served", History{Rules: day, Unknown: true}, answers{2: witness}, 95},
	} {
		tc.own.Merge(Cluster{Members: []ring.NodeID{2, 3}, Answers: tc.answers}, hour(95))
		if got := reach(tc.own, "a/"); got != tc.want {
			t.Errorf("%s: since the hour %d, want %d", tc.name, got, tc.want)
		}
	}
}

func TestHistoryStaysSmallAndSparesOtherPrefixes(t *testing.T) {
	h := History{Rules: Rules{"a/": 24 * time.Hour, "b/": 24 * time.Hour, "b/own/": 24 * time.Hour}}
	for i, first := 0, h.Rules; i < 1000; i++ {
		next, now := maps.Clone(first), hour(90).Add(time.Duration(i)*time.Second)
		next[fmt.Sprint("branch-", i, "/")] = time.Hour
		h.Change(next, now, now)
	}
	for i := range 1000 {
		if h.Lose(fmt.Sprint("b/", i, ".txt"), hour(92), hour(95)); i == 0 && (reach(h, "b/") != 95 || reach(h, "b/1") != 76) {
			t.Errorf("after one loss, the gaps are %v", h.Gaps)
		}
	}
	text, _ := json.Marshal(h.Stored(hour(95)))
	var stored Periods
	err := json.Unmarshal(text, &stored)
	if h = stored.History(); err != nil || len(text) > 2000 || reach(h, "a/") != 76 || reach(h, "b/own/") != 76 || reach(h, "b/999") != 95 {
		t.Errorf("the history is %s, %v", text, err)
	}
}

// The model has the rules of each node in each hour.
func TestMergedHistoriesMatchAModel(t *testing.T) {
	prefixes := []string{"", "a", "a/", "a/b", "b"}
	for seed, i := seeds.First(t), 0; i < 200; seed, i = seed+1, i+1 {
		random := rand.New(rand.NewPCG(seed, 0))
		nodes, want := []History{{Rules: Rules{}}, {Rules: Rules{}}}, map[string]int{}
		for now := 1; now <= 100; now++ {
			for i := range nodes {
				h := &nodes[i]
				for _, k := range prefixes {
					if keep := int(h.Rules[longest(h.Rules, k)].Hours()); now+keep <= 100 {
						want[k] = now
					}
				}
				next := maps.Clone(h.Rules)
				if k := prefixes[random.IntN(len(prefixes))]; now < 100 && random.IntN(5) == 0 {
					if next[k] = time.Duration(random.IntN(4)) * 20 * time.Hour; random.IntN(4) == 0 {
						delete(next, k)
					}
				}
				h.Change(next, hour(now), hour(now))
			}
		}
		h, other := nodes[0], nodes[1]
		h.Merge(Cluster{Members: []ring.NodeID{2}, Answers: map[ring.NodeID]History{2: other}}, hour(100))
		if !reflect.DeepEqual(h.Gaps, other.Gaps.union(h.Gaps)) {
			t.Fatalf("seed %d: the nodes do not converge", seed)
		}
		for _, k := range prefixes {
			if since, _ := h.Since(k, false, hour(100)); since.Before(hour(want[k])) {
				t.Fatalf("seed %d: %q is complete since the hour %d, but a value of the hour %d is gone", seed, k, since.Unix()/3600, want[k])
			}
		}
	}
}
