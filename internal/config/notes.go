package config

import (
	"cmp"
	"net/netip"
	"path/filepath"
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
	if c.Certificates == "" && changed("tls") {
		note("tls", "it has no effect without -certs")
	}
	return append(list, c.unreachableMembers()...)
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
