package cluster

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/access/security"
)

func initialNodes(names string) (list []Initial) {
	for name := range strings.FieldsSeq(names) {
		list = append(list, Initial{Name: name, Host: "h" + name, Port: 2380})
	}
	return list
}

func TestVoters(t *testing.T) {
	for _, tc := range []struct {
		name, nodes string
		maxVoters   int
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
			if got := strings.Join(names(chooseVoters(initialNodes(tc.nodes), tc.maxVoters)), " "); got != tc.want {
				t.Errorf("chooseVoters(%s, %d) = %s, want %s", tc.nodes, tc.maxVoters, got, tc.want)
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
		if got := describeDiff(strings.Fields(tc.mine), strings.Fields(tc.theirs)); got != tc.want {
			t.Errorf("describeDiff(%s, %s) = %q, want %q", tc.mine, tc.theirs, got, tc.want)
		}
	}
}

// A node that joins later must not start etcd on its own initiative, because it is not in etcd's member list.
func TestJoinedNodesDoNotVote(t *testing.T) {
	list := []Initial{{Name: "a"}, {Name: "b"}, {Name: "c"}, {Name: "d"}}
	joining := Config{Name: "a", Join: true, Initial: list, Wanted: Settings{MaxVoters: 5}}
	if got := names(joining.voters()); !slices.Equal(got, []string{"b", "c", "d"}) {
		t.Errorf("a node that joins looks for etcd at %v, want all others", got)
	}
	known := Config{Name: "a", Join: true, Initial: list, StoredView: &View{
		Settings: Settings{MaxVoters: 5},
		Members:  []Member{{Name: "a", Joined: true}, {Name: "b"}, {Name: "c"}, {Name: "d"}},
	}}
	if got := names(known.voters()); !slices.Equal(got, []string{"b", "c", "d"}) {
		t.Errorf("after node a has joined, the voters are %v; want b, c and d", got)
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
		{"a voter has no certificates", []Member{{Name: "a", TLS: true}, {Name: "b", VoterID: "1"}, {Name: "c", TLS: true}}, true},
		{"a non-voter has no certificates", []Member{{Name: "a", TLS: true}, {Name: "b", VoterID: noVote}, {Name: "c", TLS: true}}, false},
	} {
		c := &Cluster{config: Config{Name: "a", Network: strict}}
		if got := c.votersUseTLS(tc.members); got == tc.refused {
			t.Errorf("%s: votersUseTLS = %v, want %v", tc.name, got, !tc.refused)
		}
		_, err := Start(t.Context(), Config{Name: "a", Dir: t.TempDir(), Network: strict, StoredView: &View{Members: tc.members}})
		if refusal, ok := errors.AsType[*RefusalError](err); ok != tc.refused || ok && !strings.Contains(refusal.Reason, "voter b had no certificates") {
			t.Errorf("%s: Start returned %v; want a refusal that names b: %v", tc.name, err, tc.refused)
		}
	}
}

func TestVoterThatIsFoundLeavesTheOthersListed(t *testing.T) {
	m := newVoterMonitor(nil)
	m.setVoters([]Voter{{Name: "a", URL: "1"}, {Name: "b", URL: "2"}, {Name: "c", URL: "3"}})
	m.addVoter(Voter{Name: "b", URL: "4"})
	if got, want := m.status().voters, []Voter{{Name: "a", URL: "1"}, {Name: "b", URL: "4"}, {Name: "c", URL: "3"}}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
