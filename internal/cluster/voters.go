package cluster

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
)

// An Initial is one node of -initialCluster.
type Initial struct {
	Name string
	Host string
	Port int // etcd's peer port on that node
}

// String returns the node's name and address, for messages.
func (i Initial) String() string { return fmt.Sprintf("%s (%s)", i.Name, i.address()) }

// chooseVoters returns the voters of a new cluster: the nodes that run etcd. It takes the first nodes in order of name,
// up to maxVoters. The number of voters is odd, except in a cluster of two, where both nodes vote. The result does not
// depend on the order of the input.
func chooseVoters(nodes []Initial, maxVoters int) []Initial {
	sorted := slices.SortedFunc(slices.Values(nodes), func(a, b Initial) int { return cmp.Compare(a.Name, b.Name) })
	if len(sorted) == 2 && maxVoters >= 2 {
		return sorted
	}
	return sorted[:oddAtMost(min(len(sorted), maxVoters))]
}

// oddAtMost returns the largest odd number up to n, or 0 if n is 0. An even number of voters survives no more failures
// than the odd number below it.
func oddAtMost(n int) int {
	if n%2 == 0 && n > 0 {
		n--
	}
	return n
}

// voters returns the voter addresses that this node knows at startup. A new cluster chooses its voters from c.Initial.
// In an existing cluster, the stored view says who votes. A voter's address in c.Initial overrides its registered
// address. This node's own address comes from its flags.
func (c Config) voters() []Initial {
	if c.isJoining() { // a joining node does not know the voters yet, so it tries all other nodes
		return slices.DeleteFunc(slices.Clone(c.Initial), func(i Initial) bool { return i.Name == c.Name })
	}
	if c.StoredView == nil {
		return chooseVoters(c.Initial, c.Wanted.MaxVoters)
	}
	var list []Initial
	for _, i := range c.StoredView.voters() {
		if i.Name == c.Name {
			list = append(list, Initial{c.Name, c.Host, c.PeerPort})
		} else if containsName(c.Initial, i.Name) {
			list = append(list, findByName(c.Initial, i.Name))
		} else if i.Port != 0 {
			list = append(list, i)
		}
	}
	return list
}

// Votes reports whether the member may be a voter, according to its registration.
func (m Member) Votes() bool { return m.VoterID != noVote }

// isOldRelease reports whether the member runs estorajed's first release, which cannot handle voter changes.
func (m Member) isOldRelease() bool { return m.EtcdPeerPort == 0 }

// voters returns the members that are voters according to Member.VoterID. A member that runs estorajed's first release
// does not set that field. Such a member counts as a voter if chooseVoters picks it from the cluster's founding
// members. A voter's port is 0 if it is not known.
func (v *View) voters() (list []Initial) {
	var founders []Initial
	for _, m := range v.Members {
		if !m.Joined {
			founders = append(founders, Initial{Name: m.Name})
		}
	}
	founders = chooseVoters(founders, v.Settings.MaxVoters)
	for _, m := range v.Members {
		if m.VoterID != noVote && (m.VoterID != "" || containsName(founders, m.Name)) {
			list = append(list, Initial{m.Name, m.Host, m.EtcdPeerPort})
		}
	}
	return list
}

// isJoining reports whether this is the first start of a node that joins an existing cluster.
func (c Config) isJoining() bool { return c.Join && c.StoredView == nil }

func containsName(list []Initial, name string) bool {
	return slices.ContainsFunc(list, func(i Initial) bool { return i.Name == name })
}

// findByName returns the entry with that name, which must be in list.
func findByName(list []Initial, name string) Initial {
	return list[slices.IndexFunc(list, func(i Initial) bool { return i.Name == name })]
}

// address is where the node's etcd listens for the other voters, as host:port.
func (i Initial) address() string { return net.JoinHostPort(i.Host, strconv.Itoa(i.Port)) }

// peerURL returns i.address() in URL form. etcd speaks TLS with a voter whose URL begins with https.
func (i Initial) peerURL(useTLS bool) string {
	if useTLS {
		return "https://" + i.address()
	}
	return "http://" + i.address()
}

// hostPorts removes the schemes from URLs.
func hostPorts(urls []string) (list []string) {
	for _, u := range urls {
		_, address, _ := strings.Cut(u, "://")
		list = append(list, address)
	}
	return list
}

// addresses returns c.Initial as a sorted list, for comparison between nodes. Each entry is name=host:port or, with
// TLS, name=https://host:port.
func (c Config) addresses() []string {
	var list []string
	for _, i := range c.Initial {
		address := i.address()
		if c.Network != nil {
			address = i.peerURL(true)
		}
		list = append(list, i.Name+"="+address)
	}
	slices.Sort(list)
	return list
}

// describeDiff describes how list differs from base, for example "it lacks node1 and it has node2". It returns "" if
// both have the same entries.
func describeDiff(base, list []string) string {
	var parts []string
	if diff := subtract(base, list); len(diff) > 0 {
		parts = append(parts, "it lacks "+strings.Join(diff, ", "))
	}
	if diff := subtract(list, base); len(diff) > 0 {
		parts = append(parts, "it has "+strings.Join(diff, ", "))
	}
	return strings.Join(parts, " and ")
}

// subtract returns the elements of the first list that are not in the second.
func subtract(list, other []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(other, s) })
}

// names returns the nodes' names, sorted.
func names(initial []Initial) []string {
	var list []string
	for _, i := range initial {
		list = append(list, i.Name)
	}
	slices.Sort(list)
	return list
}
