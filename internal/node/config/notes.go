package config

import (
	"cmp"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"github.com/estorajed/estorajed/internal/model/rules"
)

// A Note warns about a setting that is accepted, but may not do what the user expects.
type Note struct{ Setting, Why string }

// Notes lists settings that have no effect or may surprise the user. They are not errors.
func (c Config) Notes(getenv func(string) string) (list []Note) {
	note := func(name, reason string) { list = append(list, Note{"-" + name, reason}) }
	changed := func(name string) bool {
		f, _ := LookupFlag(name)
		s := c.Setting(name)
		return s.rank != rankDefault && s.Text != f.Default
	}
	if c.literalDataPath {
		absPath, _ := filepath.Abs(c.DataPath)
		note("dataPath", "~ and $NAME are not expanded, because the path as typed already holds a node's data: "+absPath)
	}
	for _, s := range c.Settings {
		if f, _ := LookupFlag(s.Name); f.Placeholder == "SIZE" && rules.DoubtSize(s.Text) != "" {
			note(s.Name, rules.DoubtSize(s.Text))
		} else if slices.Contains(RuleFlags, s.Name) {
			for _, doubt := range rules.DoubtRules(s.Name, s.Text) {
				note(s.Name, doubt)
			}
		}
		if s.overridden != "" {
			note(s.Name, "it is given twice; "+Quote(s.Text)+" is used, not "+Quote(s.overridden))
		}
	}
	if c.debug && c.LogLevel != "debug" {
		note("debug", "it has no effect, as -log-level is set with higher precedence")
	}
	collector := cmp.Or(c.OTLPEndpoint, getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"), getenv("OTEL_EXPORTER_OTLP_ENDPOINT"))
	switch {
	case !changed("trace-sample"):
	case collector == "":
		note("trace-sample", "it has no effect without -otlp-endpoint")
	case getenv("OTEL_TRACES_SAMPLER") != "":
		note("trace-sample", "it has no effect, as OTEL_TRACES_SAMPLER takes precedence")
	}
	if c.TokenFile == "" && changed("public") {
		note("public", "it has no effect without -token-file: everybody may read and write all keys")
	}
	if c.Unlisted {
		note("initialCluster", "it does not name this node, "+c.Name+", so this node can only join a cluster that runs")
	}
	if c.Certificates == "" && changed("tls") {
		note("tls", "it has no effect without -certs")
	}
	return append(list, c.unreachableMembers()...)
}

// Meanings says in words how each prefix, size and time that the user has given was understood.
func (c Config) Meanings() (list []Note) {
	for _, s := range c.Settings {
		meanings := c.Rules.Describe(s.Name)
		switch f, _ := LookupFlag(s.Name); {
		case s.IsDefault() || s.Text == "":
		case f.Placeholder == "SIZE":
			n, _ := rules.ParseSize(strings.TrimSuffix(s.Text, "/s")) // Parse has accepted it
			if meanings = []string{rules.SpellSize(n)}; s.Name == "repair-rate" {
				meanings[0] += " a second"
			}
		case f.Placeholder == "TIME":
			d, _ := rules.ParseDuration(s.Text)
			meanings = []string{rules.SpellTime(d)}
		}
		for _, meaning := range meanings {
			list = append(list, Note{"-" + s.Name, meaning})
		}
	}
	return list
}

// unreachableMembers warns if -initialCluster mixes loopback addresses with other addresses. Nodes on other machines
// cannot reach a loopback address.
func (c Config) unreachableMembers() []Note {
	loopbacks, example := 0, ""
	for _, m := range c.InitialCluster {
		if a, err := netip.ParseAddr(m.Host); err == nil && a.IsLoopback() || m.Host == "localhost" {
			loopbacks, example = loopbacks+1, m.Name+" on "+m.Host
		}
	}
	if loopbacks == 0 || loopbacks == len(c.InitialCluster) {
		return nil
	}
	return []Note{{"-initialCluster", "no other machine can reach " + example + ": give the address that other nodes use to reach it"}}
}
