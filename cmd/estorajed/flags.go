package main

import (
	"time"

	"github.com/estorajed/estorajed/internal/ring"
)

// A flag is one row of the table. Everything about flags is made from this table: command line, environment, file,
// help, check-config, packaging/README.md, and the configuration, manual page and completions in packaging/deb.
type flag struct {
	name     string
	hint     string // placeholder for the value in -help; "" marks a boolean flag
	fallback string // the text that is used if none is given
	unset    string // what an empty fallback means
	meaning  string
	set      func(c *Config, text string) error
}

// A group is flags that -help shows together.
type group struct {
	title string
	flags []flag
}

const configFlag = "config"

// The values of -tls.
const (
	tlsRequired = "required"
	tlsOptional = "optional"
	tlsMutual   = "mutual"
)

// Limits of flag values. Package ring defines the limits for partitions and replicas.
const (
	minValueSize = 1 << 10 // bytes; a smaller size most likely lacks its unit
	// A reader holds 4 bytes of checksum for each 64 KiB of its value. An upload that breaks off starts again from its
	// first byte. At 1 GiB this means 64 KiB of memory, and some ten seconds on a 1 Gbit/s line. Larger values would
	// need uploads in parts.
	maxValueSize  = 1 << 30
	maxVoters     = 7 // as etcd recommends
	day           = 24 * time.Hour
	maxDrainDelay = 10 * time.Minute
	maxPeriod     = 365 * day
)

// table returns all flags, in groups.
func table() []group {
	return []group{
		{"This node", []flag{
			{
				"name", "NAME", "", "the one in the data directory, else the host name",
				"node name, unique in the cluster",
				to(optional(nodeName), func(c *Config) *string { return &c.Name }),
			},
			{
				"dataPath", "FOLDER", "data", "",
				"data directory: everything this node keeps",
				to(folder, func(c *Config) *string { return &c.DataPath }),
			},
			{
				configFlag, "FILE", "", "none",
				"YAML file with the same names; unknown names are an error",
				func(*Config, string) error { return nil },
			},
		}},
		{"Network", []flag{
			{
				"host", "HOST", "127.0.0.1", "",
				"address or name that peers reach this node by",
				to(reachableHost, func(c *Config) *string { return &c.Host }),
			},
			{
				"port", "PORT", "8000", "",
				"API port",
				to(port, func(c *Config) *int { return &c.Port }),
			},
			{
				"bind", "HOST", "", "-host if it is an IP address, else all interfaces",
				"address to listen on, for all listeners; * is all interfaces",
				to(bindHost, func(c *Config) *string { return &c.Bind }),
			},
			{
				"certs", "FOLDER", "", "none: plain text",
				"ca.crt, tls.crt and tls.key, for TLS; 'estorajed certs' makes them, and changed files are taken over",
				to(optional(folder), func(c *Config) *string { return &c.Certificates }),
			},
			{
				"tls", "MODE", tlsRequired, "",
				"with -certs: required, optional (plain text is accepted, too) or mutual (API clients need a certificate)",
				to(oneOf(map[string]string{"on": tlsRequired, "both": tlsOptional}, tlsRequired, tlsOptional, tlsMutual), func(c *Config) *string { return &c.TLS }),
			},
			{
				"drain-delay", "TIME", "3s", "",
				"how long /_ready says 503 before the listener closes",
				to(between(duration, 0, maxDrainDelay), func(c *Config) *time.Duration { return &c.DrainDelay }),
			},
			{
				"stall-timeout", "TIME", "10m", "",
				"a client is cut off when nothing at all has moved for so long; it may be as slow as it likes",
				to(between(duration, time.Second, day), func(c *Config) *time.Duration { return &c.StallTimeout }),
			},
		}},
		{"Access", []flag{
			{
				"token-file", "FILE", "", "none, so clients need no token",
				"hashed tokens of clients, made by 'estorajed token'; read again when it changes",
				to(optional(file), func(c *Config) *string { return &c.TokenFile }),
			},
			{
				"open-metrics", "", "false", "",
				"/metrics needs no token",
				to(boolean, func(c *Config) *bool { return &c.OpenMetrics }),
			},
		}},
		{"Store", []flag{
			{
				"max-value-size", "SIZE", "64MiB", "",
				"larger bodies get 413; at most 1GiB",
				to(between(size, minValueSize, maxValueSize), func(c *Config) *int64 { return &c.MaxValueSize }),
			},
			{
				"partitions", "N", "1024", "",
				"partitions of the hash space, a power of two; fixed by the first node",
				to(powerOfTwo(ring.PartitionsMax), func(c *Config) *int { return &c.Partitions }),
			},
			{
				"scrub-period", "TIME", "7d", "",
				"every file is read once in this time, and compared",
				to(between(duration, time.Minute, maxPeriod), func(c *Config) *time.Duration { return &c.ScrubPeriod }),
			},
		}},
		{"Logs and traces", []flag{
			{
				"log-level", "LEVEL", "info", "",
				"trace, debug, info, warn, error or off",
				to(oneOf(map[string]string{
					"warning": "warn", "err": "error", "fatal": "error", "critical": "error", "notice": "info", "verbose": "debug", "none": "off", "silent": "off",
				}, "trace", "debug", "info", "warn", "error", "off"), func(c *Config) *string { return &c.LogLevel }),
			},
			{
				"log-format", "FORMAT", "text", "",
				"text or json",
				to(oneOf(map[string]string{"plain": "text", "console": "text", "logfmt": "text"}, "text", "json"), func(c *Config) *string { return &c.LogFormat }),
			},
			{
				"debug", "", "false", "",
				"the same as -log-level debug",
				to(boolean, func(c *Config) *bool { return &c.debug }),
			},
			{
				"trace-sample", "SHARE", "0.01", "",
				"share of traces kept when the parent does not say, 0 to 1",
				to(between(decimal, 0, 1), func(c *Config) *float64 { return &c.TraceSample }),
			},
			{
				"otlp-endpoint", "URL", "", "none",
				"where traces go: OTLP over gRPC at port 4317, else over HTTP; the standard OTEL_* variables work too",
				to(optional(endpoint), func(c *Config) *string { return &c.OTLPEndpoint }),
			},
		}},
		{"Cluster", []flag{
			{
				"initialCluster", "LIST", "", "this node alone",
				"name=http://host:2380,... as in etcd; https:// is TLS between nodes, with -certs",
				to(members, func(c *Config) *[]Member { return &c.InitialCluster }),
			},
			{
				"add", "", "false", "",
				"join the running cluster of the other nodes in -initialCluster, and take over what is fixed there; it may stay",
				to(boolean, func(c *Config) *bool { return &c.Add }),
			},
			{
				"peer-port", "PORT", "9000", "",
				"port for the other nodes",
				to(port, func(c *Config) *int { return &c.PeerPort }),
			},
			{
				"admin-port", "PORT", "8999", "",
				"port for commands like drain, on 127.0.0.1 or -host if that is loopback; not needed to serve",
				to(port, func(c *Config) *int { return &c.AdminPort }),
			},
			{
				"etcd-client-port", "PORT", "2379", "",
				"port of the embedded etcd for its clients",
				to(port, func(c *Config) *int { return &c.EtcdClientPort }),
			},
			{
				"etcd-peer-port", "PORT", "2380", "",
				"port of the embedded etcd for its peers",
				to(port, func(c *Config) *int { return &c.EtcdPeerPort }),
			},
			{
				"replicas", "N", "3", "",
				"copies of each key; fewer while there are fewer nodes; fixed by the first node",
				to(between(integer, 1, ring.ReplicasMax), func(c *Config) *int { return &c.Replicas }),
			},
			{
				"max-voters", "N", "5", "",
				"nodes that run etcd, at most; fixed by the first node",
				to(between(integer, 1, maxVoters), func(c *Config) *int { return &c.MaxVoters }),
			},
			{
				"zone", "NAME", "", "none",
				"where the node stands: copies of a key go to different zones",
				to(optional(nodeName), func(c *Config) *string { return &c.Zone }),
			},
			{
				"weight", "NUMBER", "1", "",
				"the node's share of the keys, against the others' weights",
				to(weight, func(c *Config) *float64 { return &c.Weight }),
			},
			{
				"replace-after", "TIME", "15m", "",
				"a dead node's partitions are copied to other nodes after this, if there are enough; 0: never",
				to(between(duration, 0, maxPeriod), func(c *Config) *time.Duration { return &c.ReplaceAfter }),
			},
			{
				"drain-on-stop", "", "false", "",
				"before it stops, the node gives its partitions to the others, until it starts again",
				to(boolean, func(c *Config) *bool { return &c.DrainOnStop }),
			},
		}},
	}
}

// allFlags returns the table without its groups.
func allFlags() []flag {
	var all []flag
	for _, g := range table() {
		all = append(all, g.flags...)
	}
	return all
}

// to returns a flag's setter, which parses the text with read and stores the result in field.
func to[T any](read func(text string) (T, error), field func(*Config) *T) func(*Config, string) error {
	return func(c *Config, text string) (err error) {
		*field(c), err = read(text)
		return err
	}
}
