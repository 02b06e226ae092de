package cluster

import (
	"strings"
	"syscall"
	"testing"
)

func TestEmptyNodeFoundsOnlyIfAllAreEmpty(t *testing.T) {
	all := []Initial{{"a", "h1", 2380}, {"b", "h2", 2380}, {"c", "h3", 2380}, {"d", "h4", 2380}} // d is no voter
	config := func(name string) Config {
		return Config{Name: name, Initial: all, Wanted: Settings{MaxVoters: 3}, Self: Member{Directory: "disk of " + name}, Auto: &Auto{PolicyDigest: "p"}}
	}
	ours := config("a").etcdID(all[:3], "disk of a")
	// A letter says what a node answers, and a dot marks the node that asks.
	for _, tc := range []struct {
		answers string
		joins   bool
		waits   string
	}{
		{"e.ee", false, ""},
		{"e.fe", false, ""},
		{".ffe", false, ""},
		{".efe", false, "b (h2:2380) to see that all nodes are empty"},
		{"e.e-", false, "d (h4:2380) to answer"},
		{"-.ee", false, "a (h1:2380) to answer"},
		{"e.se", false, "another -secret"},
		{"eee.", false, "to see that all nodes are empty"},
		{"efe.", true, ""},
		{"e.oe", true, ""},
		{".o--", true, ""},
		{"f.fe", true, ""}, // its own disk was lost while the cluster formed
		{"e.re", true, ""},
		{"-.fe", false, "a (h1:2380) to answer"},
		{"-.re", true, ""},
	} {
		c := config(all[strings.IndexByte(tc.answers, '.')].Name)
		var replies []reply
		for i, letter := range tc.answers {
			r := reply{node: all[i]}
			switch letter {
			case '.':
				continue
			case '-': // down
				r.err = syscall.ECONNREFUSED
			case 'e', 's': // empty, with the same secret or another
				r.intro = &introduction{all[i].Name, c.addresses(), 3, "disk of " + all[i].Name, map[rune]string{'e': "p", 's': "q"}[letter]}
			case 'f': // a founder
				r.clusterID = ours
			case 'r': // a founder that remembers the asking node's etcd
				r.clusterID, r.members = ours, []etcdMember{{PeerURLs: []string{findByName(all, c.Name).peerURL(false)}, ClientURLs: []string{"u"}}}
			case 'o': // in an older cluster of the same list
				r.clusterID = c.etcdID(all[:3], "an older disk")
			}
			replies = append(replies, r)
		}
		join, formation, waiting := c.judge(replies)
		switch text := strings.Join(waiting, "; "); {
		case (join != 0) != tc.joins:
			t.Errorf("%s: joins %x, want %t", tc.answers, join, tc.joins)
		case tc.joins:
		case (text == "") != (tc.waits == "") || !strings.Contains(text, tc.waits):
			t.Errorf("%s: waits for %q, want %q", tc.answers, text, tc.waits)
		case text == "" && formation != "disk of a":
			t.Errorf("%s: founds the formation %q", tc.answers, formation)
		}
	}
}
