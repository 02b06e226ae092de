package cluster

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestGuardsOfJoiningNode(t *testing.T) {
	open, tokens := Guards{Known: true}, Guards{Known: true, Tokens: true}
	secured, mutual := Guards{Known: true, TLS: true}, Guards{Known: true, TLS: true, ClientCertificates: true}
	for _, tc := range []struct {
		name    string
		members []Guards
		joining Guards
		refusal string
		gaps    int // once the node is a member
	}{
		{"equal guards", []Guards{tokens, tokens}, tokens, "", 0},
		{"no token file", []Guards{tokens}, open, "-token-file", 1},
		{"no token file while the cluster switches", []Guards{open, tokens}, open, "a token at n1", 1},
		{"no client certificates", []Guards{mutual}, secured, "-tls=mutual", 1},
		{"plain text", []Guards{secured}, open, "-tls=required", 1},
		{"more guards than the members", []Guards{open}, mutual, "", 2},
		{"a member that does not answer demands nothing", []Guards{{}}, open, "", 0},
		{"a member that does not answer is not reported", []Guards{{}}, tokens, "", 0},
	} {
		var members []Member
		for i, g := range tc.members {
			members = append(members, Member{Name: fmt.Sprint("n", i), Guards: g})
		}
		self := Member{Name: "new", Guards: tc.joining}
		if err := checkGuards(self, members); (err == nil) != (tc.refusal == "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
			t.Errorf("%s: got %v, want a refusal with %q", tc.name, err, tc.refusal)
		}
		if gaps := describeGaps(append(members, self)); len(gaps) != tc.gaps {
			t.Errorf("%s: got %q, want %d gaps", tc.name, gaps, tc.gaps)
		}
	}
}

// oldMember runs the API of a release that registers no guards, and counts its requests.
func oldMember(t *testing.T, status int, config *tls.Config) (Member, *atomic.Int32) {
	var requests atomic.Int32
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.WriteHeader(status)
	}))
	if server.TLS = config; config != nil {
		server.StartTLS()
	} else {
		server.Start()
	}
	t.Cleanup(server.Close)
	return Member{Name: "old", Host: "127.0.0.1", Port: server.Listener.Addr().(*net.TCPAddr).Port}, &requests
}

func TestGuardsOfOlderReleasesAreAskedFor(t *testing.T) {
	for _, tc := range []struct {
		name   string
		status int
		tls    *tls.Config
		want   Guards
	}{
		{"open", http.StatusOK, nil, Guards{Known: true}},
		{"tokens", http.StatusUnauthorized, nil, Guards{Known: true, Tokens: true}},
		{"starting", http.StatusServiceUnavailable, nil, Guards{}},
		{"TLS", http.StatusOK, &tls.Config{}, Guards{Known: true, TLS: true}},
		{"TLS and tokens", http.StatusUnauthorized, &tls.Config{}, Guards{Known: true, TLS: true, Tokens: true}},
		{"client certificates", http.StatusOK, &tls.Config{ClientAuth: tls.RequireAnyClientCert}, Guards{TLS: true, ClientCertificates: true}},
	} {
		m, requests := oldMember(t, tc.status, tc.tls)
		var probes guardProbes
		members := []Member{m}
		for range 2 {
			probes.ask(t.Context(), members, nil)
		}
		if got := probes.complete(members)[0].Guards; got != tc.want || got.Known && requests.Load() != 1 {
			t.Errorf("%s: got %+v after %d requests, want %+v", tc.name, got, requests.Load(), tc.want)
		}
		members[0].Start++
		if got := probes.complete(members)[0].Guards; got != (Guards{}) {
			t.Errorf("%s: %+v is remembered after a restart", tc.name, got)
		}
	}
}
