package cluster

import (
	"strings"
	"syscall"
	"testing"
)

func TestEmptyNodeFoundsOnlyIfAllAreEmpty(t *testing.T) {
	nodes := []Initial{{"a", "h1", 2380}, {"b", "h2", 2380}, {"c", "h3", 2380}, {"d", "h4", 2380}, {"e", "h5", 2380}, {"f", "h6", 2380}}
	// A letter says what a node answers, and a dot marks the node that asks. The last node is no voter.
	for _, tc := range []struct {
		answers string
		haveRun string // the voters whose etcd the founders remember
		joins   bool
		waits   string
	}{
		{"e.ee", "", false, ""},
		{"e.fe", "", false, ""},
		{".ffe", "bc", false, ""},
		{".efe", "", false, "b (h2:2380) to see that all nodes are empty"},
		{".fffee", "bcd", false, "e (h5:2380) to see that all nodes are empty"},
		{"e.e-", "", false, "d (h4:2380) to answer"},
		{"-.ee", "", false, "a (h1:2380) to answer"},
		{"e.se", "", false, "another -secret"},
		{"eee.", "", false, "to see that all nodes are empty"},
		{"efe.", "", true, ""},
		{"e.oe", "", true, ""},
		{".o--", "", true, ""},

		// A disk is lost while the cluster forms.
		{"f.fe", "", true, ""},
		{"e.fe", "bc", true, ""},
		{".efe", "bc", false, ""},
		{".efe", "abc", true, ""},

		// The first voter is down.
		{"-.fe", "", false, "a (h1:2380) to answer"},
		{"-.fe", "bc", true, ""},
		{"-fff.e", "bcd", false, "a (h1:2380) to answer"},
		{"-fff.e", "abcd", true, ""},
		{"-.oe", "", true, ""},
	} {
		all := nodes[:len(tc.answers)]
		voters, name := all[:len(all)-1], all[strings.IndexByte(tc.answers, '.')].Name
		c := Config{Name: name, Initial: all, Wanted: Settings{MaxVoters: len(voters)}, Self: Member{Directory: "disk of " + name}, Auto: &Auto{PolicyDigest: "p"}}
		members := make([]etcdMember, len(voters))
		for i, v := range voters {
			members[i].PeerURLs = []string{v.peerURL(false)}
			if strings.Contains(tc.haveRun, v.Name) {
				members[i].ClientURLs = []string{"u"}
			}
		}
		var replies []reply
		for i, letter := range tc.answers {
			r := reply{node: all[i]}
			switch letter {
			case '.':
				continue
			case '-': // down
				r.err = syscall.ECONNREFUSED
			case 'e', 's': // empty, with the same secret or another
				r.intro = &introduction{all[i].Name, c.addresses(), len(voters), "disk of " + all[i].Name, map[rune]string{'e': "p", 's': "q"}[letter]}
			case 'f': // a founder
				r.clusterID, r.members = c.etcdID(voters, "disk of a"), members
			case 'o': // in an older cluster of the same list
				r.clusterID = c.etcdID(voters, "an older disk")
			}
			replies = append(replies, r)
		}
		join, formation, waiting := c.judge(replies)
		switch text := strings.Join(waiting, "; "); {
		case (join != 0) != tc.joins:
			t.Errorf("%s after %q: joins %x, want %t", tc.answers, tc.haveRun, join, tc.joins)
		case tc.joins:
		case (text == "") != (tc.waits == "") || !strings.Contains(text, tc.waits):
			t.Errorf("%s after %q: waits for %q, want %q", tc.answers, tc.haveRun, text, tc.waits)
		case text == "" && formation != "disk of a":
			t.Errorf("%s after %q: founds the formation %q", tc.answers, tc.haveRun, formation)
		}
	}
}
