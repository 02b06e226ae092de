package cluster

import (
	"strings"
	"testing"
)

func TestAwaitedVote(t *testing.T) {
	for _, tc := range []struct {
		name       string
		registered string // the VoterID of each member; the first is this node
		voters     string // etcd's voters 1, 2, ...: healthy (+) or not (-)
		want       string
	}{
		{"it votes, and the third is down", "123", "++-", ""},
		{"its etcd is down", "123", "-++", "not healthy"},
		{"etcd has no quorum", "123", "---", "leader"},
		{"its predecessor still has the seat", "012", "++-", "2 of 3 voters"},
		{"the seat is free", "012", "++", "2 of 3 voters"},
		{"it is only the second voter", "210", "++", "still adding"},
		{"it is a learner", "312", "++", "2 of 3 voters"},
		{"a fourth node is due none", "0123", "++-", ""},
		{"nor does it wait for a quorum", "0123", "---", ""},
		{"a successor does", "012", "---", "leader"},
	} {
		view := &View{}
		for _, id := range tc.registered {
			view.Members = append(view.Members, Member{VoterID: string(id)})
		}
		s := Status{Connected: true, HasLeader: strings.Contains(tc.voters, "+")}
		for i, state := range tc.voters {
			s.Voters = append(s.Voters, Voter{id: uint64(i + 1), Healthy: state == '+'})
		}
		if got := s.awaitedVote(view.Members[0], view, 3); !strings.Contains(got, tc.want) || (got == "") != (tc.want == "") {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestVotersAreNotCountedBeforeTheirListIsRead(t *testing.T) {
	s, self := Status{Connected: true, HasLeader: true, Voters: []Voter{{Healthy: true}}}, Member{VoterID: noVote}
	if got := s.awaitedVote(self, &View{Members: []Member{self}}, 1); !strings.Contains(got, "has not read") {
		t.Errorf("got %q", got)
	}
}
