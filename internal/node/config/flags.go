package config

import (
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/estorajed/estorajed/internal/access/security"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/model/rules"
)

// A Flag describes one command-line flag. It is one row of the table in FlagGroups. The table drives the parsing of the
// command line, the environment and the configuration file, and the output of -help and check-config. The table also
// generates the flag list in the manual, and the sample configuration, manual page and shell completions in
// packaging/deb.
type Flag struct {
	Name        string
	Placeholder string // stands for the value in -help, such as PORT; "" marks a boolean flag
	Default     string // the default value, as text
	DefaultHelp string // describes the default in -help if Default does not say all
	Description string
	Set         func(c *Config, text string) error // nil for a flag that belongs to a command
}

// A FlagGroup is a set of flags that -help shows together.
type FlagGroup struct {
	Title string
	Flags []Flag
}

const FileFlag = "config"

const (
	allowOriginFlag = "allow-origin"
	allowHostFlag   = "allow-host"
)

// RuleFlags are the settings that make up Config.Rules.
var RuleFlags = rules.Kinds

// takesList reports whether a setting takes a list. Its items are joined with spaces.
func takesList(name string) bool {
	return slices.Contains(RuleFlags, name) || name == allowOriginFlag || name == allowHostFlag
}

// The values of -tls.
const (
	TLSRequired = "required"
	TLSOptional = "optional"
	TLSMutual   = "mutual"
)

// Limits of flag values. Package ring defines the limits for partitions and replicas.
const (
	minValueSize = 1 << 10 // in bytes; a smaller number most likely means that the user forgot the unit
	// Values are limited to 1 GiB for two reasons. First, a reader keeps a 4-byte checksum in memory for every 64 KiB
	// of the value. The 16,384 checksums of a 1 GiB value take 64 KiB per reader. Second, an interrupted upload must
	// start over, and 1 GiB takes about ten seconds at 1 Gbit/s. Larger values would need multipart uploads.
	maxValueSize  = 1 << 30
	minCacheSize  = 1 << 20
	maxCacheSize  = 1 << 40
	minRepairRate = 4 << 10 // in bytes per second, which is one key
	maxVoters     = 7       // as etcd recommends
	day           = 24 * time.Hour
	maxDrainDelay = 10 * time.Minute
	maxPeriod     = 365 * day
)

// FlagGroups returns all flags, in groups.
func FlagGroups() []FlagGroup {
	return []FlagGroup{
		{"This node", []Flag{
			{
				"name", "NAME", "", "the name stored in the data directory, else the host name",
				"node name, unique in the cluster",
				fieldSetter(optional(ParseNodeName), func(c *Config) *string { return &c.Name }),
			},
			{
				"dataPath", "FOLDER", "data", "",
				"data directory: everything this node keeps",
				fieldSetter(parseFolder, func(c *Config) *string { return &c.DataPath }),
			},
			{
				FileFlag, "FILE", "", "none",
				"YAML file of settings; its keys are flag names, and unknown keys are an error",
				func(*Config, string) error { return nil },
			},
		}},
		{"Network", []Flag{
			{
				"host", "HOST", "127.0.0.1", "this node's host in -initialCluster, else 127.0.0.1",
				"address or name that peers use to reach this node",
				fieldSetter(ParseReachableHost, func(c *Config) *string { return &c.Host }),
			},
			{
				"port", "PORT", "8000", "",
				"API port",
				fieldSetter(parsePort, func(c *Config) *int { return &c.Port }),
			},
			{
				"bind", "HOST", "", "-host if it is an IP address, else all interfaces",
				"address to listen on, for all listeners; * is all interfaces",
				fieldSetter(parseBindHost, func(c *Config) *string { return &c.Bind }),
			},
			{
				"certs", "FOLDER", "", "none: plain text",
				"folder with ca.crt, tls.crt and tls.key for TLS, from 'estorajed certs'; changed files are reloaded",
				fieldSetter(optional(parseFolder), func(c *Config) *string { return &c.Certificates }),
			},
			{
				"tls", "MODE", TLSRequired, "",
				"with -certs: required, optional (plain text is accepted, too) or mutual (API clients need a certificate)",
				fieldSetter(oneOf(map[string]string{"on": TLSRequired, "both": TLSOptional}, TLSRequired, TLSOptional, TLSMutual), func(c *Config) *string { return &c.TLS }),
			},
			{
				"drain-delay", "TIME", "3s", "",
				"on shutdown, how long /_ready returns 503 before the listener closes",
				fieldSetter(inRange(rules.ParseDuration, 0, maxDrainDelay), func(c *Config) *time.Duration { return &c.DrainDelay }),
			},
			{
				"stall-timeout", "TIME", "10m", "",
				"disconnect a client that transfers no data for this long; there is no minimum speed",
				fieldSetter(inRange(rules.ParseDuration, time.Second, day), func(c *Config) *time.Duration { return &c.StallTimeout }),
			},
		}},
		{"Access", []Flag{
			{
				"token-file", "FILE", "", "none; then clients need no token, unless the cluster holds its tokens",
				"file of hashed client tokens, written by 'estorajed token'; reloaded when it changes",
				fieldSetter(optional(parseFileName), func(c *Config) *string { return &c.TokenFile }),
			},
			{
				"require-tokens", "", "false", "false; true with the settings that init and join write",
				"let no client in while the node has neither a policy nor a token file, as after a lost disk",
				fieldSetter(parseBool, func(c *Config) *bool { return &c.RequireTokens }),
			},
			{
				"open-metrics", "", "false", "",
				"/metrics needs no token",
				fieldSetter(parseBool, func(c *Config) *bool { return &c.OpenMetrics }),
			},
			{
				allowOriginFlag, "ORIGIN", "", "none",
				"web pages of this origin, such as https://app.example.com, may use the API; for several origins, repeat the flag or separate them with spaces",
				fieldSetter(security.ParseOrigins, func(c *Config) *[]string { return &c.AllowOrigins }),
			},
			{
				allowHostFlag, "NAME", "", "only localhost, -host and IP addresses",
				"a further name of this node: for the certificate that it signs itself, and for browsers on loopback without tokens; may be repeated",
				fieldSetter(optional(parseHosts), func(c *Config) *[]string { return &c.AllowHosts }),
			},
			{
				"site-host", "NAME", "", "none",
				"under this further name, such as docs.example.com, the node serves only public keys, and their pages may use fonts and scripts",
				fieldSetter(optional(ParseHost), func(c *Config) *string { return &c.SiteHost }),
			},
		}},
		{"Store", []Flag{
			{
				"max-value-size", "SIZE", "64MiB", "",
				"maximum size of a value, up to 1GiB; larger request bodies get 413",
				fieldSetter(inRange(rules.ParseSize, minValueSize, maxValueSize), func(c *Config) *int64 { return &c.MaxValueSize }),
			},
			{
				"cache-size", "SIZE", "", "an eighth of the memory, at most 256MiB",
				"memory for caching values of up to 64KiB; the process needs up to three times this, beside its other memory",
				fieldSetter(optional(inRange(rules.ParseSize, minCacheSize, maxCacheSize)), func(c *Config) *int64 { return &c.CacheSize }),
			},
			{
				"partitions", "N", "1024", "",
				"partitions of the hash space, a power of two; fixed when the cluster is created",
				fieldSetter(powerOfTwo(ring.PartitionsMax), func(c *Config) *int { return &c.Partitions }),
			},
			{
				"scrub-period", "TIME", "7d", "",
				"every file is read and verified once per period",
				fieldSetter(inRange(rules.ParseDuration, time.Minute, maxPeriod), func(c *Config) *time.Duration { return &c.ScrubPeriod }),
			},
			{
				"repair-rate", "SIZE", "", "no limit",
				"bytes a second that repairs and moves may bring to this node; a key counts as at least 4KiB",
				fieldSetter(optional(parseRepairRate), func(c *Config) *int64 { return &c.RepairRate }),
			},
		}},
		{"Rules for prefixes", []Flag{
			{
				"expire", "RULE", "", "none, so only keys written with ?ttl expire",
				"TTL of keys written without ?ttl, as PREFIX=TIME or PREFIX=TIME,renew, such as cache/=30d; for several prefixes, repeat the flag or separate the rules with spaces",
				fieldSetter(rules.ParseExpire, func(c *Config) *rules.List[register.Lifetime] { return &c.Rules.Expire }),
			},
			{
				"quota", "RULE", "", "none",
				"disk space for one copy of a prefix's keys, as PREFIX=SIZE, which refuses further writes, or PREFIX=SIZE,evict, which evicts the least recently used; may be repeated",
				fieldSetter(rules.ParseQuota, func(c *Config) *rules.List[rules.Quota] { return &c.Rules.Quota }),
			},
			{
				"keep", "RULE", "", "none",
				"how long a value stays as a version after a write or delete has replaced it, as PREFIX=TIME, such as terraform/=90d; may be repeated",
				fieldSetter(rules.ParseKeep, func(c *Config) *rules.List[time.Duration] { return &c.Rules.Keep }),
			},
			{
				"audit", "PREFIX", "", "none",
				"log each write, delete, expiry, lock and unlock of the keys with this prefix, with the token's name; may be repeated",
				fieldSetter(rules.ParsePrefixes, func(c *Config) *rules.List[struct{}] { return &c.Rules.Audit }),
			},
			{
				"public", "PREFIX", "", "none",
				"everybody may read and list the keys with this prefix, without a token; may be repeated",
				fieldSetter(rules.ParsePrefixes, func(c *Config) *rules.List[struct{}] { return &c.Rules.Public }),
			},
		}},
		{"Logs and traces", []Flag{
			{
				"log-level", "LEVEL", "info", "",
				"trace, debug, info, warn, error or off",
				fieldSetter(oneOf(map[string]string{
					"warning": "warn", "err": "error", "fatal": "error", "critical": "error", "notice": "info", "verbose": "debug", "none": "off", "silent": "off",
				}, "trace", "debug", "info", "warn", "error", "off"), func(c *Config) *string { return &c.LogLevel }),
			},
			{
				"log-format", "FORMAT", "text", "",
				"text or json",
				fieldSetter(oneOf(map[string]string{"plain": "text", "console": "text", "logfmt": "text"}, "text", "json"), func(c *Config) *string { return &c.LogFormat }),
			},
			{
				"debug", "", "false", "",
				"the same as -log-level debug",
				fieldSetter(parseBool, func(c *Config) *bool { return &c.debug }),
			},
			{
				"trace-sample", "SHARE", "0.01", "",
				"fraction of requests traced if the caller made no sampling decision, 0 to 1",
				fieldSetter(inRange(parseFloat, 0, 1), func(c *Config) *float64 { return &c.TraceSample }),
			},
			{
				"otlp-endpoint", "URL", "", "none",
				"where traces go: OTLP over gRPC if the port is 4317, else over HTTP; standard OTEL_* variables work too",
				fieldSetter(optional(parseEndpoint), func(c *Config) *string { return &c.OTLPEndpoint }),
			},
		}},
		{"Cluster", []Flag{
			{
				"initialCluster", "LIST", "", "this node alone",
				"name=http://host:2380,... as in etcd; https:// enables TLS between nodes and needs -certs",
				fieldSetter(parseMembers, func(c *Config) *[]Member { return &c.InitialCluster }),
			},
			{
				"secret", "FILE", "", "none",
				"file from 'estorajed secret'; it turns on TLS and tokens, and an empty node forms or joins its cluster by itself",
				fieldSetter(optional(parseFileName), func(c *Config) *string { return &c.Secret }),
			},
			{
				"await-restore", "", "false", "",
				"with -secret: a cluster that forms answers 503 until 'estorajed recover' has loaded a backup; safe to leave set afterwards",
				fieldSetter(parseBool, func(c *Config) *bool { return &c.AwaitRestore }),
			},
			{
				"add", "", "false", "",
				"join the running cluster in -initialCluster and adopt its fixed settings; safe to leave set afterwards",
				fieldSetter(parseBool, func(c *Config) *bool { return &c.Add }),
			},
			{
				"peer-port", "PORT", "9000", "",
				"port that other nodes connect to",
				fieldSetter(parsePort, func(c *Config) *int { return &c.PeerPort }),
			},
			{
				"admin-port", "PORT", "8999", "",
				"port for commands like drain, on 127.0.0.1 (or on -host if that is a loopback address); if the port is taken, the node still serves keys",
				fieldSetter(parsePort, func(c *Config) *int { return &c.AdminPort }),
			},
			{
				"etcd-client-port", "PORT", "2379", "",
				"port of the embedded etcd for its clients",
				fieldSetter(parsePort, func(c *Config) *int { return &c.EtcdClientPort }),
			},
			{
				"etcd-peer-port", "PORT", "2380", "",
				"port of the embedded etcd for its peers",
				fieldSetter(parsePort, func(c *Config) *int { return &c.EtcdPeerPort }),
			},
			{
				"replicas", "N", "3", "",
				"copies of each key; fewer while there are fewer nodes; fixed when the cluster is created",
				fieldSetter(inRange(parseInt, 1, ring.ReplicasMax), func(c *Config) *int { return &c.Replicas }),
			},
			{
				"max-voters", "N", "5", "",
				"maximum number of nodes that run etcd; fixed when the cluster is created",
				fieldSetter(inRange(parseInt, 1, maxVoters), func(c *Config) *int { return &c.MaxVoters }),
			},
			{
				"zone", "NAME", "", "none",
				"the node's failure domain: copies of a key go to different zones",
				fieldSetter(optional(ParseNodeName), func(c *Config) *string { return &c.Zone }),
			},
			{
				"weight", "NUMBER", "1", "",
				"the node's share of the keys, relative to the other nodes' weights",
				fieldSetter(parseWeight, func(c *Config) *float64 { return &c.Weight }),
			},
			{
				"replace-after", "TIME", "15m", "",
				"how long a node may be down before its partitions are copied elsewhere, if enough nodes remain; 0 means never",
				fieldSetter(inRange(rules.ParseDuration, 0, maxPeriod), func(c *Config) *time.Duration { return &c.ReplaceAfter }),
			},
			{
				"drain-on-stop", "", "false", "",
				"move the node's partitions to other nodes before it stops; it gets its share back when it restarts",
				fieldSetter(parseBool, func(c *Config) *bool { return &c.DrainOnStop }),
			},
		}},
	}
}

// AllFlags returns the table without its groups.
func AllFlags() []Flag {
	var all []Flag
	for _, g := range FlagGroups() {
		all = append(all, g.Flags...)
	}
	return all
}

// LookupFlag returns the row of the table that has the given name.
func LookupFlag(name string) (Flag, bool) { return findFlag(AllFlags(), name) }

func findFlag(flags []Flag, name string) (Flag, bool) {
	for _, f := range flags {
		if f.Name == name || kebabCase(f.Name) == name {
			return f, true
		}
	}
	return Flag{}, false
}

// kebabCase returns the other spelling of a name such as dataPath: data-path.
func kebabCase(name string) string {
	i := strings.IndexFunc(name, unicode.IsUpper)
	if i < 0 {
		return name
	}
	return name[:i] + "-" + strings.ToLower(name[i:i+1]) + kebabCase(name[i+1:])
}

func (f Flag) isSetting() bool { return f.Set != nil }

// fieldSetter returns a flag's setter. The setter calls parseValue on the text and stores the result in a field of
// the Config.
func fieldSetter[T any](parseValue func(text string) (T, error), field func(*Config) *T) func(*Config, string) error {
	return func(c *Config, text string) (err error) {
		*field(c), err = parseValue(text)
		return err
	}
}
