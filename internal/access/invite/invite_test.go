package invite

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

type heldPolicy struct{}

func (heldPolicy) Held() bool { return true }

func (heldPolicy) After(uint64) []byte { return []byte("{}") }

func TestWhoMayJoin(t *testing.T) {
	for _, tc := range []struct {
		name, invited string
		age, skew     time.Duration
		machine, want string
	}{
		{name: "a new machine", machine: "h4", age: apitypes.InvitationLifetime},
		{name: "an invitation expires", machine: "h4", age: apitypes.InvitationLifetime + time.Second, want: "has expired"},
		{name: "a clock is ahead", machine: "h4", skew: 6 * time.Minute, want: "clock differs from the cluster's by 6m0s"},
		{name: "a clock is behind", machine: "h4", skew: -time.Hour, want: "clock differs"},
		{name: "a name is taken", machine: "h2", want: "the name h2 is taken"},
		{name: "a dead node is replaced", invited: "h2", machine: "h2"},
		{name: "a running node is not", invited: "h1", machine: "h1", want: "h1 is running"},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := New(Config{
				Name: "h1", Policy: heldPolicy{}, Now: time.Now, OnMade: func(string) {}, OnUsed: func(_, _ string) {},
				Members: func() ([]Member, []string) { return []Member{{Name: "h1", Up: true, Votes: true}, {Name: "h2"}}, nil },
				Pin:     func() string { return "sha256:" + strings.Repeat("0", 64) },
				ReadCA:  func() (_, _ []byte, _ error) { return nil, []byte("key"), nil },
				Probe:   func(context.Context, []string) error { return nil },
			})
			made, _ := v.Invite(tc.invited)
			typed, ok := Parse(strings.ToUpper(Text(made)))
			if !ok || typed.CA != made.CA {
				t.Fatalf("%+v is read back as %+v", made, typed)
			}
			time.Sleep(tc.age)
			a, err := v.Join(t.Context(), apitypes.JoinRequest{Secret: typed.Secret, Directory: "d", Name: tc.machine, Host: "new", Ports: []int{1}, Time: time.Now().Add(tc.skew)})
			if isLetIn := tc.want == ""; (a.CAKey != "") != isLetIn || !isLetIn && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: %+v, %v; want %q", tc.name, a, err, tc.want)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	f.Add(strings.Repeat("a", 90))
	f.Fuzz(func(t *testing.T, text string) {
		if i, ok := Parse(text); ok && Text(i) != strings.ToLower(text) {
			t.Errorf("%q is read as %+v", text, i)
		}
	})
}
