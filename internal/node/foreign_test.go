package node

import (
	"testing"

	"github.com/estorajed/estorajed/internal/cluster/peer"
)

func TestOnlyALoneFounderYieldsToAnEarlierCluster(t *testing.T) {
	for _, tc := range []struct {
		name        string
		own         standing
		callerSince int64
		want        reaction
	}{
		{"an earlier cluster calls", standing{foundedAlone: true, checksCA: true, memberSince: 2}, 1, fenceOff},
		{"one of an older release calls", standing{foundedAlone: true, checksCA: true, memberSince: 2}, 0, fenceOff},
		{"a later cluster calls", standing{foundedAlone: true, checksCA: true, memberSince: 2, empty: true}, 3, serveOn},
		{"neither knows its age", standing{foundedAlone: true, checksCA: true}, 0, serveOn},
		{"the node has had peers, or was recovered", standing{checksCA: true, memberSince: 2, empty: true}, 1, serveOn},
		{"it waits for a backup", standing{foundedAlone: true, checksCA: true, memberSince: 2, restoring: true, empty: true}, 1, serveOn},
		{"anybody could be calling", standing{foundedAlone: true, memberSince: 2}, 1, serveOn},
		{"the same, but there are no keys", standing{foundedAlone: true, memberSince: 2, empty: true}, 1, exitEmpty},
	} {
		if got := tc.own.reactTo(peer.ForeignCall{MemberSince: tc.callerSince, SameNumber: true}); got != tc.want {
			t.Errorf("%s: got %d, want %d", tc.name, got, tc.want)
		}
	}
}
