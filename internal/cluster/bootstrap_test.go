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
