package cluster

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"strings"
	"syscall"
	"testing"
)

// checkRefusal checks that err is a refusal that starts with want. If want is empty, err must be nil.
func checkRefusal(t *testing.T, err error, want string) {
	t.Helper()
	var refusal *RefusalError
	switch {
	case want == "" && err != nil:
		t.Errorf("got %v, want no error", err)
	case want != "" && (!errors.As(err, &refusal) || !strings.HasPrefix(refusal.Reason, want) || strings.Contains(refusal.Reason, "\n")):
		t.Errorf("refusal is %v, want one line that begins with %q", err, want)
	}
}

func TestAnswersOfOtherVotersDecideBootstrap(t *testing.T) {
	c := Config{Name: "a", Initial: initialNodes("a b c"), Wanted: Settings{MaxVoters: 5}}
	introAnswer := func(change func(*introduction)) voterAnswer {
		i := introduction{Name: "b", Initial: Config{Initial: initialNodes("c b a")}.addresses(), MaxVoters: 5}
		change(&i)
		return voterAnswer{intro: &i}
	}
	membersAnswer := func(names string, started string) (a voterAnswer) {
		for _, i := range initialNodes(names) {
			m := etcdMember{Name: i.Name, PeerURLs: []string{i.peerURL(false)}}
			if strings.Contains(started, i.Name) {
				m.ClientURLs = []string{"http://somewhere"}
			}
			a.members = append(a.members, m)
		}
		return a
	}
	for _, tc := range []struct {
		name       string
		a          voterAnswer
		waitReason string
		refusal    string
	}{
		{"a new node with the same flags", introAnswer(func(*introduction) {}), "", ""},
		{"another node at this address", introAnswer(func(i *introduction) { i.Name = "c" }), "b (hb:2380), which says that it is c", ""},
		{"a list without this node", introAnswer(func(i *introduction) { i.Initial = Config{Initial: initialNodes("b c")}.addresses() }), "b (hb:2380), which was started with a different -initialCluster (it lacks a=ha:2380)", ""},
		{"a longer list", introAnswer(func(i *introduction) { i.Initial = Config{Initial: initialNodes("a b c d")}.addresses() }), "b (hb:2380), which was started with a different -initialCluster (it has d=hd:2380)", ""},
		{"a different number of voters", introAnswer(func(i *introduction) { i.MaxVoters = 1 }), "b (hb:2380), which was started with -max-voters 1, while this node has 5", ""},
		{"the peer's etcd is already running", membersAnswer("a b c", ""), "", ""},
		{"the other voters have already formed the cluster", membersAnswer("a b c", "b c"), "", ""},
		{"a voter with this node's name has already started", membersAnswer("a b c", "a b"), "", "a is registered with a different data directory"},
		{"the peer's etcd does not list this node", membersAnswer("b c", "b c"), "b (hb:2380), whose etcd has a voter list that does not match this node's -initialCluster (it lacks ha:2380)", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			waitReason, err := c.checkAnswer(chooseVoters(c.Initial, 5), c.Initial[1], tc.a)
			checkRefusal(t, err, tc.refusal)
			if !strings.HasPrefix(waitReason, tc.waitReason) || (waitReason == "") != (tc.waitReason == "") {
				t.Errorf("wait reason %q, want %q", waitReason, tc.waitReason)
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

func TestJoiningNodeRefusesClusterOfOthers(t *testing.T) {
	snap := keySnapshot{
		initialKey:         {Value: []byte(`["a","b"]`)},
		memberPrefix + "a": {Value: []byte(`{"name":"a"}`)}, memberPrefix + "b": {Value: []byte(`{"name":"b"}`)}, memberPrefix + "d": {Value: []byte(`{"name":"d"}`)},
	}
	for list, refused := range map[string]bool{"a e": false, "d e": false, "c e": true} {
		c := Config{Name: "e", Join: true, Initial: initialNodes(list)}
		if err := (&Cluster{config: c, voters: c.voters()}).checkJoinTarget(snap); (err != nil) != refused {
			t.Errorf("joining with the list %s: got %v; want a refusal: %v", list, err, refused)
		}
	}
	if snap.joinedLater("a") || !snap.joinedLater("d") || !snap.joinedLater("e") {
		t.Error("joinedLater confuses founders and later nodes; want false for a, true for d and e")
	}
}
