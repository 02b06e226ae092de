package cluster

import (
	"fmt"
	"strings"
)

// Guards says what a node demands of its clients. Every node serves every key, so one node without a guard opens the
// whole cluster. The zero value means that the node's release does not tell.
type Guards struct {
	Known              bool `json:"known"`
	Tokens             bool `json:"tokens,omitempty"`
	TLS                bool `json:"tls,omitempty"` // plain text is refused
	ClientCertificates bool `json:"client_certificates,omitempty"`
}

// A guard is one of the Guards.
type guard struct {
	name, flag string
	in         func(Guards) bool
}

func allGuards() []guard {
	return []guard{
		{"a token", "-token-file", func(g Guards) bool { return g.Tokens }},
		{"a client certificate", "-tls=mutual", func(g Guards) bool { return g.ClientCertificates }},
		{"TLS", "certificates and -tls=required", func(g Guards) bool { return g.TLS }},
	}
}

// split returns the names of the members that have the guard, and of those that are known to lack it.
func (g guard) split(members []Member) (with, without []string) {
	for _, m := range members {
		if g.in(m.Guards) {
			with = append(with, m.Name)
		} else if m.Guards.Known {
			without = append(without, m.Name)
		}
	}
	return with, without
}

// checkGuards returns a *RefusalError if a node that joins lacks a guard that any member has. A member may drop a
// guard, because that is how a cluster switches it off, one node after the other.
func checkGuards(self Member, members []Member) error {
	for _, g := range allGuards() {
		if with, _ := g.split(members); len(with) > 0 && !g.in(self.Guards) {
			return refuse("%s may not join: clients need %s at %s, but this node would serve all keys without: start it with %s, like the other nodes", self.Name, g.name, strings.Join(with, ", "), g.flag)
		}
	}
	return nil
}

// describeGaps returns one line for each guard that some members have and others lack.
func describeGaps(members []Member) (gaps []string) {
	for _, g := range allGuards() {
		if with, without := g.split(members); len(with) > 0 && len(without) > 0 {
			gaps = append(gaps, fmt.Sprintf("clients need %s at %s, but reach all keys without at %s: start all nodes with %s, or none", g.name, strings.Join(with, ", "), strings.Join(without, ", "), g.flag))
		}
	}
	return gaps
}
