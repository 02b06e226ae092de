package cluster

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/estorajed/estorajed/internal/base/release"
	"github.com/estorajed/estorajed/internal/model/ring"
)

func TestSettingsAreFixed(t *testing.T) {
	fixed := Settings{Cluster: "c", HashSeed: 1, Partitions: 16, Replicas: 3, MaxVoters: 5}
	for _, tc := range []struct {
		change func(*Settings)
		want   string
	}{
		{func(*Settings) {}, ""},
		{func(s *Settings) { s.Cluster, s.HashSeed = "other", 2 }, ""}, // a new node only proposes these two
		{func(s *Settings) { s.Partitions = 32 }, "-partitions is 32 here, but 16 in the cluster"},
		{func(s *Settings) { s.Replicas = 2 }, "-replicas is 2 here, but 3 in the cluster"},
		{func(s *Settings) { s.MaxVoters = 3 }, "-max-voters is 3 here, but 5 in the cluster"},
	} {
		wanted := fixed
		tc.change(&wanted)
		checkRefusal(t, fixed.checkFlags(wanted), tc.want)
	}
}

func TestRegistrationIsRenewedOnlyBySameDirectory(t *testing.T) {
	registered := Member{Node: 3, Name: "a", Directory: "d", Host: "h", Port: 1, Version: "1", Start: 4}
	for _, tc := range []struct {
		name   string
		change func(*Member)
		want   string
	}{
		{"the next start", func(m *Member) { m.Start = 5 }, ""},
		{"moved and upgraded", func(m *Member) { m.Start, m.Host, m.Port, m.Version, m.Weight, m.Zone = 6, "i", 2, "2", 3, "z" }, ""},
		{"a node that lost only its number", func(m *Member) { m.Node = 0 }, ""},
		{"another directory", func(m *Member) { m.Directory = "e" }, "a is registered with a different data directory"},
		{"another number", func(m *Member) { m.Node = 4 }, "a is registered with a different data directory"},
		{"an older copy", func(m *Member) { m.Start = 3 }, "the data directory of a is an older copy: its start number is 3, but the cluster has recorded 4"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			self := registered
			tc.change(&self)
			got, err := registered.renewed(self, RejoinHint("a", false))
			checkRefusal(t, err, tc.want)
			self.Node = 3
			if err == nil && got != self {
				t.Errorf("renewed as %+v, want %+v", got, self)
			}
		})
	}
}

func TestIncompleteViewIsRefused(t *testing.T) {
	table, err := firstTable(Settings{Partitions: 4, Replicas: 2}, []Member{{Node: 1, Weight: 1}, {Node: 2, Weight: 1}})
	if err != nil {
		t.Fatal(err)
	}
	value, err := table.Encode()
	if err != nil {
		t.Fatal(err)
	}
	snap := keySnapshot{}
	put := func(key, value string, revision int64) {
		snap[key] = &mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), ModRevision: revision}
	}
	if _, err := snap.view(); !errors.Is(err, errIncomplete) {
		t.Errorf("with no keys in etcd: got %v, want errIncomplete", err)
	}
	put(settingsKey, mustMarshal(Settings{Cluster: "c", Partitions: 4}), 2)
	put(memberPrefix+"b", mustMarshal(Member{Node: 2, Name: "b"}), 4)
	put(memberPrefix+"a", mustMarshal(Member{Node: 1, Name: "a"}), 3)
	if _, err := snap.view(); !errors.Is(err, errIncomplete) {
		t.Errorf("without a table: got %v, want errIncomplete", err)
	}
	put(tableKey, string(value), 5)
	v, err := snap.view()
	if err != nil || v.Settings.Cluster != "c" || len(v.Members) != 2 || v.Members[0].Name != "a" || v.Table.Epoch != 1 || v.TableRevision != 5 {
		t.Errorf("view is %+v, %v; want the stored settings, members and table", v, err)
	}
	put(tableKey, "x", 6)
	if _, err := snap.view(); err == nil {
		t.Error("a damaged table was accepted; want an error")
	}
	put(tableKey, string(value), 7)
	put(memberPrefix+"a", "{", 8)
	if _, err := snap.view(); err == nil {
		t.Error("a damaged member was accepted; want an error")
	}
}

func TestUnknownFieldsOfMembersAreIgnored(t *testing.T) {
	var m Member
	if err := json.Unmarshal([]byte(`{"node":7,"name":"a","colour":"green"}`), &m); err != nil || m.Node != 7 {
		t.Errorf("decoded %+v, %v; want node 7 and no error", m, err)
	}
}

func TestWeightsKeepTheirRatio(t *testing.T) {
	for _, tc := range []struct {
		weights []float64
		want    []uint32
	}{
		{[]float64{1, 1}, []uint32{1000, 1000}},
		{[]float64{0.5, 2}, []uint32{500, 2000}},
		{[]float64{1, 1e6}, []uint32{1, ring.WeightMax}},
		{[]float64{0.0001}, []uint32{1}},
	} {
		var members []Member
		for i, w := range tc.weights {
			members = append(members, Member{Node: ring.NodeID(i + 1), Weight: w})
		}
		var got []uint32
		for _, m := range toRingMembers(members) {
			got = append(got, m.Weight)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("toRingMembers(%v) has the weights %v, want %v", tc.weights, got, tc.want)
		}
	}
}

// The stored form of a view must not change, because other releases read it too.
func TestStoredViewHasAStableFormat(t *testing.T) {
	v := View{
		Settings: Settings{Cluster: "a"}, Members: []Member{{Name: "n1", Level: release.Own}}, TableRevision: 9, Former: []string{"n2"}, Expelled: []ring.NodeID{4},
		Table: &ring.Table{Epoch: 5, Sets: []ring.Set{{Epoch: 5, Current: []ring.NodeID{1, 2, 3}}, {Epoch: 4, Current: []ring.NodeID{3, 2, 1}}}},
	}
	want := `{"settings":` + mustMarshal(v.Settings) + `,"members":` + mustMarshal(v.Members) +
		`,"table":"AQUBAwEBAQMAAAECAwECAQDfYXae","table_revision":9,"former":["n2"],"expelled":[4]}`
	if got := mustMarshal(&v); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	var decoded View
	if err := json.Unmarshal([]byte(want), &decoded); err != nil || !reflect.DeepEqual(decoded, v) {
		t.Errorf("decoded %+v, %v; want %+v", decoded, err, v)
	}
}

// A rescue rebuilds the cluster from one node's ring table. A node with a newer table may hold writes that the older
// table does not account for. Such a node must not join the rescued cluster.
func TestNodeWithNewerRingRefusesTheRescue(t *testing.T) {
	snap := keySnapshot{rescuedKey: {Value: []byte("1040")}, memberPrefix + "a": {Value: []byte(`{"name":"a"}`)}}
	for epoch, refused := range map[uint64]bool{39: false, 40: false, 41: true, 1039: true, 1040: false, 1041: false} {
		c := &Cluster{config: Config{Name: "a"}}
		c.state.view.Table = &ring.Table{Epoch: epoch}
		if err := c.checkMembership(snap); (err != nil) != refused {
			t.Errorf("with the ring of epoch %d: got %v; want a refusal: %v", epoch, err, refused)
		}
	}
}
