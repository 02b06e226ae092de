package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestValues(t *testing.T) {
	const (
		badSize = "write a size such as 64MiB, 10GB or 67108864"
		badTime = "write a time such as 30s, 15m, 12h, 7d, 2w or 1y"
		badName = "a name is 1 to 63 characters from A-Z a-z 0-9 . _ -"
		badHost = "not an IP address or host name (no port, no http://, no brackets)"
	)
	name63, label64 := strings.Repeat("n", 63), strings.Repeat("l", 64)
	for _, tc := range []struct {
		Flag, text string
		want       string // the resulting Config field, or "! " followed by the error
	}{
		{"max-value-size", "67108864", "67108864"},
		{"max-value-size", "64MiB", "67108864"},
		{"max-value-size", "64 MiB", "67108864"},
		{"max-value-size", "64\u00a0MiB", "67108864"},
		{"scrub-period", "1d0", "24h0m0s"},
		{"scrub-period", "1d+1h", "25h0m0s"},
		{"max-value-size", "64m", "67108864"},
		{"max-value-size", "1GiB", "1073741824"},
		{"max-value-size", "1024B", "1024"},
		{"max-value-size", "64", "! must be at least 1KiB and at most 1GiB"},
		{"max-value-size", "1T", "! must be at least 1KiB and at most 1GiB"},
		{"max-value-size", "64MB", "64000000"},
		{"max-value-size", "1024BiB", "! " + badSize},
		{"max-value-size", "-1", "! " + badSize},
		{"max-value-size", "1.5M", "1572864"},
		{"max-value-size", "2.000", "! " + badSize},
		{"max-value-size", "M", "! " + badSize},
		{"max-value-size", "8388608T", "! " + badSize},
		{"max-value-size", "99999999999999999999", "! " + badSize},
		{"scrub-period", "7d", "168h0m0s"},
		{"scrub-period", "1d12h30m", "36h30m0s"},
		{"scrub-period", "0d", "! must be at least 1m and at most 365d"},
		{"scrub-period", "1s", "! must be at least 1m and at most 365d"},
		{"scrub-period", "7", "! " + badTime},
		{"scrub-period", "d", "! " + badTime},
		{"scrub-period", "1.5d", "36h0m0s"},
		{"scrub-period", "-1h", "! " + badTime},
		{"scrub-period", "1d-1h", "! " + badTime},
		{"scrub-period", "65536d", "! must be at least 1m and at most 365d"},
		{"scrub-period", "65535d2500000h", "! must be at least 1m and at most 365d"},
		{"replace-after", "0", "0s"},
		{"drain-delay", "0s", "0s"},
		{"drain-delay", "11m", "! must be at least 0s and at most 10m"},
		{"partitions", "1", "1"},
		{"partitions", "65536", "65536"},
		{"partitions", "1000", "! must be a power of two from 1 to 65536"},
		{"partitions", "0", "! must be a power of two from 1 to 65536"},
		{"partitions", "131072", "! must be a power of two from 1 to 65536"},
		{"partitions", "-1024", "! must be a power of two from 1 to 65536"},
		{"replicas", "0", "! must be at least 1 and at most 7"},
		{"replicas", "8", "! must be at least 1 and at most 7"},
		{"replicas", "three", "! not a whole number"},
		{"max-voters", "8", "! must be at least 1 and at most 7"},
		{"weight", "0.5", "0.5"},
		{"weight", "0", "! must be a number above 0, at most 1000000"},
		{"weight", "NaN", "! must be a number above 0, at most 1000000"},
		{"weight", "Inf", "! must be a number above 0, at most 1000000"},
		{"repair-rate", "20MiB/s", "20971520"},
		{"repair-rate", "0", "0"},
		{"repair-rate", "100", "! must be at least 4KiB, or 0 for no limit"},
		{"trace-sample", "1", "1"},
		{"trace-sample", "1.01", "! must be at least 0 and at most 1"},
		{"trace-sample", "-0.1", "! must be at least 0 and at most 1"},
		{"trace-sample", "nan", "! not a number"},
		{"port", "0", "! a port is a number from 1 to 65535"},
		{"port", "http", "! a port is a number from 1 to 65535"},
		{"log-level", "loud", "! must be trace, debug, info, warn, error or off"},
		{"log-format", "xml", "! must be text or json"},
		{"name", name63, name63},
		{"name", name63 + "n", "! " + badName},
		{"name", "n 1", "! " + badName},
		{"name", "n1\n", "! " + badName},
		{"name", "", ""},
		{"zone", "rack/1", "! " + badName},
		{"dataPath", "", "! not a folder's name"},
		{"host", "n1", "n1"},
		{"host", "n-1.rack_2.example.", "n-1.rack_2.example."},
		{"host", "fe80::1%eth0", "fe80::1%eth0"},
		{"host", "0.0.0.0", "! nobody can connect to this address; to listen on all interfaces use -bind"},
		{"host", "::", "! nobody can connect to this address; to listen on all interfaces use -bind"},
		{"host", "", "! " + badHost},
		{"host", "n1:8000", "! " + badHost + ": write n1; set the port with a separate flag"},
		{"host", "http://n1", "! " + badHost + ": write n1"},
		{"host", "http://n1:8000/", "! " + badHost + ": write n1; set the port with a separate flag"},
		{"host", "[::1]", "! " + badHost + ": write ::1"},
		{"host", "[::1]:8000", "! " + badHost + ": write ::1; set the port with a separate flag"},
		{"host", "n1 n2", "! " + badHost},
		{"host", "10.0.0.256", "! " + badHost},
		{"host", "-n1", "! " + badHost},
		{"host", label64, "! " + badHost},
		{"bind", "::", "::"},
		{"bind", "*", ""},
		{"bind", "eth0/1", "! " + badHost},
		{"otlp-endpoint", "", ""},
		{"otlp-endpoint", "http://tempo:4318", "http://tempo:4318"},
		{"otlp-endpoint", "[::1]:4317", "[::1]:4317"},
		{"otlp-endpoint", "tempo", "! write http://host:4318"},
		{"otlp-endpoint", "tempo:grpc", "! write http://host:4318"},
		{"otlp-endpoint", "ftp://tempo", "! write http://host:4318"},
		{"otlp-endpoint", "http://:4318", "! write http://host:4318"},
	} {
		if got := parseFlagValue(t, tc.Flag, tc.text); got != tc.want {
			t.Errorf("-%s %q gives %q, want %q", tc.Flag, tc.text, got, tc.want)
		}
	}
}

// parseFlagValue parses text as the value of the named flag. It returns the resulting Config field, or "! " followed by
// the error.
func parseFlagValue(t *testing.T, name, text string) string {
	t.Helper()
	f, known := LookupFlag(name)
	if !known {
		t.Fatalf("there is no flag -%s", name)
	}
	var c Config
	if err := f.Set(&c, text); err != nil {
		return "! " + err.Error()
	}
	return fmt.Sprint(map[string]any{
		"max-value-size": c.MaxValueSize, "scrub-period": c.ScrubPeriod, "replace-after": c.ReplaceAfter, "drain-delay": c.DrainDelay, "stall-timeout": c.StallTimeout, "partitions": c.Partitions,
		"weight": c.Weight, "repair-rate": c.RepairRate, "trace-sample": c.TraceSample, "name": c.Name, "host": c.Host, "bind": c.Bind, "otlp-endpoint": c.OTLPEndpoint,
	}[name])
}

func TestErrorsShortenLongValues(t *testing.T) {
	long := strings.Repeat("x", 101)
	for text, want := range map[string]string{"a:b/c": "a:b/c", "": `""`, "a b": `"a b"`, "a\nb": `"a\nb"`, `a"`: `"a\""`, "é": "é", long: long[:100] + "..."} {
		if got := Quote(text); got != want {
			t.Errorf("Quote(%q) = %s, want %s", text, got, want)
		}
	}
}
