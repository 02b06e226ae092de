package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.uber.org/zap"

	"github.com/estorajed/estorajed/internal/ring"
	"github.com/estorajed/estorajed/internal/security"
)

func initial(names string) (list []Initial) {
	for name := range strings.FieldsSeq(names) {
		list = append(list, Initial{Name: name, Host: "h" + name, Port: 2380})
	}
	return list
}

func TestVoters(t *testing.T) {
	for _, tc := range []struct {
		name, nodes string
		most        int
		want        string
	}{
		{"a single node votes", "a", 5, "a"},
		{"both of two nodes vote", "b a", 5, "a b"},
		{"two nodes with a limit of one voter", "b a", 1, "a"},
		{"all of three nodes vote", "c a b", 5, "a b c"},
		{"four nodes have three voters", "d c b a", 5, "a b c"},
		{"all of five nodes vote", "a b c d e", 5, "a b c d e"},
		{"seven nodes with a limit of five voters", "g f e d c b a", 5, "a b c d e"},
		{"seven nodes with a limit of seven voters", "g f e d c b a", 7, "a b c d e f g"},
		{"an even limit is rounded down", "a b c d e", 4, "a b c"},
		{"a limit of two gives three nodes one voter", "a b c", 2, "a"},
		{"no nodes", "", 5, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := strings.Join(names(votersOf(initial(tc.nodes), tc.most)), " "); got != tc.want {
				t.Errorf("votersOf(%s, %d) = %s, want %s", tc.nodes, tc.most, got, tc.want)
			}
		})
	}
}

func TestDifferencesOfInitialClusterLists(t *testing.T) {
	for _, tc := range []struct{ mine, theirs, want string }{
		{"a b", "a b", ""},
		{"a b c", "a b", "it lacks c"},
		{"a b", "a b c d", "it has c, d"},
		{"a b", "a c", "it lacks b and it has c"},
	} {
		if got := differences(strings.Fields(tc.mine), strings.Fields(tc.theirs)); got != tc.want {
			t.Errorf("differences(%s, %s) = %q, want %q", tc.mine, tc.theirs, got, tc.want)
		}
	}
}

func TestSettingsAreFixed(t *testing.T) {
	fixed := Settings{Cluster: "c", HashSeed: 1, Partitions: 16, Replicas: 3, MaxVoters: 5}
	for _, tc := range []struct {
		change func(*Settings)
		want   string
	}{
		{func(*Settings) {}, ""},
		{func(s *Settings) { s.Cluster, s.HashSeed = "other", 2 }, ""}, // only proposals, so they may differ
		{func(s *Settings) { s.Partitions = 32 }, "-partitions is 32 here, but 16 in the cluster"},
		{func(s *Settings) { s.Replicas = 2 }, "-replicas is 2 here, but 3 in the cluster"},
		{func(s *Settings) { s.MaxVoters = 3 }, "-max-voters is 3 here, but 5 in the cluster"},
	} {
		wanted := fixed
		tc.change(&wanted)
		says(t, fixed.compare(wanted), tc.want)
	}
}

// says checks that err is a refusal that starts with want. If want is empty, err must be nil.
func says(t *testing.T, err error, want string) {
	t.Helper()
	var refusal *RefusalError
	switch {
	case want == "" && err != nil:
		t.Errorf("got %v, want no error", err)
	case want != "" && (!errors.As(err, &refusal) || !strings.HasPrefix(refusal.What, want) || strings.Contains(refusal.What, "\n")):
		t.Errorf("refusal is %v, want one line that begins with %q", err, want)
	}
}

func TestAnswersOfOtherVotersDecideBootstrap(t *testing.T) {
	c := Config{Name: "a", Initial: initial("a b c"), Wanted: Settings{MaxVoters: 5}}
	newcomer := func(change func(*introduction)) answer {
		i := introduction{"b", Config{Initial: initial("c b a")}.addresses(), 5}
		change(&i)
		return answer{newcomer: &i}
	}
	etcd := func(names string, voted string) (a answer) {
		for _, i := range initial(names) {
			m := etcdMember{Name: i.Name, PeerURLs: []string{i.peerURL(false)}}
			if strings.Contains(voted, i.Name) {
				m.ClientURLs = []string{"http://somewhere"}
			}
			a.members = append(a.members, m)
		}
		return a
	}
	for _, tc := range []struct {
		name      string
		a         answer
		complaint string
		refusal   string
	}{
		{"a new node with the same flags", newcomer(func(*introduction) {}), "", ""},
		{"another node at this address", newcomer(func(i *introduction) { i.Name = "c" }), "b (hb:2380), which says that it is c", ""},
		{"a list without this node", newcomer(func(i *introduction) { i.Initial = Config{Initial: initial("b c")}.addresses() }), "b (hb:2380), which was started with a different -initialCluster (it lacks a=ha:2380)", ""},
		{"a longer list", newcomer(func(i *introduction) { i.Initial = Config{Initial: initial("a b c d")}.addresses() }), "b (hb:2380), which was started with a different -initialCluster (it has d=hd:2380)", ""},
		{"a different number of voters", newcomer(func(i *introduction) { i.MaxVoters = 1 }), "b (hb:2380), which was started with -max-voters 1, while this node has 5", ""},
		{"the peer's etcd is already running", etcd("a b c", ""), "", ""},
		{"the other voters have already formed the cluster", etcd("a b c", "b c"), "", ""},
		{"a voter with this node's name has already started", etcd("a b c", "a b"), "", "a is registered with a different data directory"},
		{"the peer's etcd does not list this node", etcd("b c", "b c"), "b (hb:2380), whose etcd has a voter list that does not match this node's -initialCluster (it lacks ha:2380)", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			complaint, err := c.checkAnswer(votersOf(c.Initial, 5), c.Initial[1], tc.a)
			says(t, err, tc.refusal)
			if !strings.HasPrefix(complaint, tc.complaint) || (complaint == "") != (tc.complaint == "") {
				t.Errorf("complaint %q, want %q", complaint, tc.complaint)
			}
		})
	}
}

func TestAnswersOfOtherVotersAreParsed(t *testing.T) {
	for _, tc := range []struct {
		body string
		ok   bool
	}{
		{`{"name":"a","initial":["a=h:1"],"max_voters":5}`, true},
		{`[{"id":1,"peerURLs":["http://h:1"],"name":"a","clientURLs":["http://h:2"]}]` + "\n", true},
		{`[]`, true},
		{`{}`, false},
		{`null`, false},
		{`404 page not found`, false},
		{``, false},
	} {
		if _, err := parseAnswer([]byte(tc.body)); (err == nil) != tc.ok {
			t.Errorf("parseAnswer(%s) returned the error %v; want success: %v", tc.body, err, tc.ok)
		}
	}
}

func TestRegistrationIsRenewedOnlyBySameDirectory(t *testing.T) {
	was := Member{Node: 3, Name: "a", Directory: "d", Host: "h", Port: 1, Version: "1", Start: 4}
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
			self := was
			tc.change(&self)
			got, err := was.renewed(self)
			says(t, err, tc.want)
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
	b := agreement{}
	put := func(key, value string, revision int64) {
		b[key] = &mvccpb.KeyValue{Key: []byte(key), Value: []byte(value), ModRevision: revision}
	}
	if _, err := b.view(); !errors.Is(err, errIncomplete) {
		t.Errorf("with no keys in etcd: got %v, want errIncomplete", err)
	}
	put(settingsKey, mustMarshal(Settings{Cluster: "c", Partitions: 4}), 2)
	put(memberPrefix+"b", mustMarshal(Member{Node: 2, Name: "b"}), 4)
	put(memberPrefix+"a", mustMarshal(Member{Node: 1, Name: "a"}), 3)
	if _, err := b.view(); !errors.Is(err, errIncomplete) {
		t.Errorf("without a table: got %v, want errIncomplete", err)
	}
	put(tableKey, string(value), 5)
	v, err := b.view()
	if err != nil || v.Settings.Cluster != "c" || len(v.Members) != 2 || v.Members[0].Name != "a" || v.Table.Epoch != 1 || v.TableRevision != 5 {
		t.Errorf("view is %+v, %v; want the stored settings, members and table", v, err)
	}
	put(tableKey, "x", 6)
	if _, err := b.view(); err == nil {
		t.Error("a damaged table was accepted; want an error")
	}
	put(tableKey, string(value), 7)
	put(memberPrefix+"a", "{", 8)
	if _, err := b.view(); err == nil {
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
			t.Errorf("planned(%v) has the weights %v, want %v", tc.weights, got, tc.want)
		}
	}
}

func TestFatalLogOfEtcdEndsOnlyItsGoroutine(t *testing.T) {
	for _, tc := range []struct {
		level string
		say   func(*zap.Logger)
	}{
		{"fatal", func(l *zap.Logger) { l.Fatal("the disk is gone", zap.Error(errors.New("EIO"))) }},
		{"panic", func(l *zap.Logger) { l.Named("raft").Sugar().Panicf("the disk is %s: EIO", "gone") }},
	} {
		t.Run(tc.level, func(t *testing.T) {
			var told []string
			var cause error
			l := newLogger(func(level, message string, fields []any) { told = append(told, fmt.Sprintln(level, message, fields)) }, func(err error) { cause = err })
			over, survived := make(chan struct{}), false
			go func() {
				defer close(over)
				tc.say(l.With(zap.Int("n", 1)))
				survived = true
			}()
			<-over
			if survived {
				t.Error("the goroutine continued after the log call; want it to exit")
			}
			if cause == nil || cause.Error() != "the disk is gone: EIO" {
				t.Errorf("cause is %v, want the logged message and its error", cause)
			}
			if len(told) != 1 || !strings.HasPrefix(told[0], tc.level+" the disk is gone") || !strings.Contains(told[0], "n 1") {
				t.Errorf("logged %q, want one line with the level, message and fields", told)
			}
		})
	}
}

func TestRepeatedWarningsOfEtcdAreLimited(t *testing.T) {
	told := 0
	l := newLogger(func(string, string, []any) { told++ }, nil)
	l.Info("hello")
	for range 100 {
		l.Warn("a voter is away")
	}
	if told != logTimes {
		t.Errorf("logged %d times, want %d", told, logTimes)
	}
	l.Warn(ignoredWarnings()[0])
	l.Warn("data-dir used by this member must be removed")
	if told != logTimes {
		t.Error("a warning that should be ignored was logged")
	}
}

func TestDatabaseIsDefragmentedOnlyIfWorthwhile(t *testing.T) {
	for _, tc := range []struct {
		size, used int64
		want       bool
	}{{1 << 20, 0, false}, {64 << 20, 32 << 20, true}, {64 << 20, 33 << 20, false}, {1 << 30, 900 << 20, false}} {
		if got := wasteful(tc.size, tc.used); got != tc.want {
			t.Errorf("wasteful(%d, %d) = %v", tc.size, tc.used, got)
		}
	}
}

func TestEtcdStillLogsRefusalOfWipedVoter(t *testing.T) {
	says(t, explainStartError(errors.New("member 248ebb5445857a5a has already been bootstrapped"), "a"), wrongDirectoryError("a").Error())
	if err := explainStartError(errors.New("EIO"), "a"); err.Error() != "etcd does not start: EIO" {
		t.Error(err)
	}
}

func TestReasonWhyANodeDoesNotAnswer(t *testing.T) {
	unresolved := &net.OpError{Op: "dial", Err: &net.DNSError{Name: "none.invalid", IsNotFound: true}}
	for _, tc := range []struct {
		err  error
		want string
	}{
		{unresolved, "none.invalid"},
		{&net.DNSError{Name: "h2", IsNotFound: true}, "the name h2 cannot be resolved here"},
		{&net.DNSError{Name: "h2", IsTimeout: true}, "the DNS server does not answer for h2"},
		{&url.Error{Op: "Get", URL: "http://h", Err: &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}}, "connection refused"},
		{&net.OpError{Op: "dial", Err: syscall.EHOSTUNREACH}, "no route to the host"},
		{fmt.Errorf("dial: %w", syscall.ETIMEDOUT), "no answer in time"},
		{&url.Error{Op: "Get", URL: "http://h", Err: errors.New("it is no estorajed")}, "it is no estorajed"},
	} {
		if got := ExplainUnreachable(tc.err); !strings.Contains(got, tc.want) {
			t.Errorf("%v: says %q, want %q", tc.err, got, tc.want)
		}
	}
}

// Damage to a page must be detected reliably. On its own, bbolt reports it only by a panic in a background goroutine,
// which may come too late.
func TestDamagedDatabaseIsNeverTakenForSound(t *testing.T) {
	name := filepath.Join(t.TempDir(), "db")
	db, err := bbolt.Open(name, 0o600, &bbolt.Options{NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucket([]byte("key"))
		for i := 0; i < 1000 && err == nil; i++ {
			err = b.Put(fmt.Appendf(nil, "%04d", i), make([]byte, 100))
		}
		return err
	})
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
	if err := ReadDatabase(name); err != nil {
		t.Fatalf("an undamaged database was rejected: %v", err)
	}
	sound, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	page, found := os.Getpagesize(), 0
	for at := 2 * page; at < len(sound); at += page { // skip bbolt's two meta pages
		damaged := slices.Clone(sound)
		copy(damaged[at:], strings.Repeat("rotten!!", 8))
		if err := os.WriteFile(name, damaged, 0o600); err != nil {
			t.Fatal(err)
		}
		if walkDatabase(name) != nil {
			found++
		}
	}
	if found < 25 { // 1000 values of 100 bytes fill at least 25 pages; other pages may be unused
		t.Errorf("damage was found in only %d pages, want at least 25", found)
	}
}

// A node that joins later must not start an etcd of its own: the voters would not know it.
func TestJoinedNodesDoNotVote(t *testing.T) {
	list := []Initial{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}}
	joining := Config{Name: "a", Join: true, Initial: list, Wanted: Settings{MaxVoters: 5}}
	if got := names(joining.voters()); !slices.Equal(got, []string{"b", "c", "d"}) {
		t.Errorf("a node that joins looks for etcd at %v, want all others", got)
	}
	known := Config{Name: "a", Join: true, Initial: list, Known: &View{
		Settings: Settings{MaxVoters: 5},
		Members:  []Member{{Name: "a", Joined: true}, {Name: "b"}, {Name: "c"}, {Name: "d"}},
	}}
	if got := names(known.voters()); !slices.Equal(got, []string{"b", "c", "d"}) {
		t.Errorf("after node a has joined, the voters are %v; want b, c and d", got)
	}
}

func TestJoiningNodeRefusesClusterOfOthers(t *testing.T) {
	a := agreement{
		initialKey:         {Value: []byte(`["a","b"]`)},
		memberPrefix + "a": {Value: []byte(`{"name":"a"}`)}, memberPrefix + "b": {Value: []byte(`{"name":"b"}`)}, memberPrefix + "d": {Value: []byte(`{"name":"d"}`)},
	}
	for list, refused := range map[string]bool{"a e": false, "d e": false, "c e": true} {
		c := Config{Name: "e", Join: true, Initial: initial(list)}
		if err := (&Cluster{config: c, voters: c.voters()}).checkJoined(a); (err != nil) != refused {
			t.Errorf("joining with the list %s: got %v; want a refusal: %v", list, err, refused)
		}
	}
	if a.joined("a") || !a.joined("d") || !a.joined("e") {
		t.Error("joined confuses founders and later nodes; want false for a, true for d and e")
	}
}

// A rescue rebuilds the cluster from one node's ring table. A node with a newer table has newer keys, so it must not
// join the rescued cluster.
func TestNodeWithNewerRingRefusesTheRescue(t *testing.T) {
	a := agreement{rescuedKey: {Value: []byte("1040")}, memberPrefix + "a": {Value: []byte(`{"name":"a"}`)}}
	for epoch, refused := range map[uint64]bool{39: false, 40: false, 41: true, 1039: true, 1040: false, 1041: false} {
		c := &Cluster{config: Config{Name: "a"}}
		c.state.view.Table = &ring.Table{Epoch: epoch}
		if err := c.checkMembership(a); (err != nil) != refused {
			t.Errorf("with the ring of epoch %d: got %v; want a refusal: %v", epoch, err, refused)
		}
	}
}

// Voters speak plain text with each other until all of them have certificates. A node that refused plain text any
// earlier would cut itself off. Nodes that do not vote do not matter.
func TestNodeRefusesPlainTextOnlyOnceAllVotersSpeakTLS(t *testing.T) {
	strict := security.NewNetwork(nil, false, nil)
	for _, tc := range []struct {
		name    string
		members []Member
		refused bool
	}{
		{"a voter has no certificates", []Member{{Name: "a", TLS: true}, {Name: "b", Vote: "1"}, {Name: "c", TLS: true}}, true},
		{"a non-voter has no certificates", []Member{{Name: "a", TLS: true}, {Name: "b", Vote: noVote}, {Name: "c", TLS: true}}, false},
	} {
		c := &Cluster{config: Config{Name: "a", Network: strict}}
		if got := c.secured(tc.members); got == tc.refused {
			t.Errorf("%s: secured = %v, want %v", tc.name, got, !tc.refused)
		}
		_, err := Start(t.Context(), Config{Name: "a", Dir: t.TempDir(), Network: strict, Known: &View{Members: tc.members}})
		if refusal, is := errors.AsType[*RefusalError](err); is != tc.refused || is && !strings.Contains(refusal.What, "b votes in etcd") {
			t.Errorf("%s: Start returned %v; want a refusal that names b: %v", tc.name, err, tc.refused)
		}
	}
}
