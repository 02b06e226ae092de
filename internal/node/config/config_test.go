package config

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// fakeFiles is a fake file system for Parse. It maps the paths of configuration files to their contents.
type fakeFiles map[string]string

func (f fakeFiles) read(path string) ([]byte, error) {
	text, found := f[path]
	if !found {
		return nil, fs.ErrNotExist
	}
	return []byte(text), nil
}

// parse reads the settings of a node, as the program does.
func parse(args, environ []string, readFile func(string) ([]byte, error)) (Config, error) {
	a, err := SplitArgs(args, nil)
	if err != nil {
		return Config{}, err
	}
	return Parse(Sources{Args: a, Environ: environ, ReadFile: readFile})
}

// splitArgs splits a command line at its spaces.
func splitArgs(line string) []string { return strings.Fields(line) }

func TestDefaultsAreAValidConfiguration(t *testing.T) {
	got, err := parse(nil, nil, fakeFiles{}.read)
	if err != nil {
		t.Fatal(err)
	}
	want := Config{
		DataPath: "data", Host: "127.0.0.1", Port: 8000, Bind: "127.0.0.1", TLS: TLSRequired, DrainDelay: 3 * time.Second, StallTimeout: 10 * time.Minute,
		MaxValueSize: 64 << 20, Partitions: 1024,
		LogLevel: "info", LogFormat: "text", TraceSample: 0.01,
		PeerPort: 9000, AdminPort: 8999, EtcdClientPort: 2379, EtcdPeerPort: 2380, Replicas: 3, MaxVoters: 5, Weight: 1,
		ReplaceAfter: 15 * time.Minute, ScrubPeriod: 7 * 24 * time.Hour,
	}
	if diff := cmp.Diff(want, got, ignoreSettings()...); diff != "" {
		t.Errorf("Parse without any settings (-want +got):\n%s", diff)
	}
}

func TestFlagsOverrideEnvironmentAndFile(t *testing.T) {
	const file = "port: 1001\nhost: f\nzone: file\n"
	environ := []string{"ESTORAJED_PORT=1002", "ESTORAJED_HOST=e", "ESTORAJED_CONFIG=c.yml", "ESTORAJED_LOG_FORMAT=", "HOME=/root"}
	c, err := parse(splitArgs("-port 1003"), environ, fakeFiles{"c.yml": file}.read)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []Setting{
		{Name: "port", Text: "1003", From: "-port"},
		{Name: "host", Text: "e", From: "ESTORAJED_HOST"},
		{Name: "zone", Text: "file", From: "c.yml, line 3"},
		{Name: "log-format", Text: "text", From: "default"}, // an empty variable counts as not set
	} {
		if diff := cmp.Diff(want, *c.Setting(want.Name), cmpopts.IgnoreUnexported(Setting{})); diff != "" {
			t.Errorf("-%s (-want +got):\n%s", want.Name, diff)
		}
	}
	if c.Port != 1003 || c.Host != "e" || c.Zone != "file" {
		t.Errorf("port %d, host %s, zone %s; want 1003, e, file", c.Port, c.Host, c.Zone)
	}
}

func TestFlagSyntaxVariants(t *testing.T) {
	for _, tc := range []struct {
		line string
		want func(Config) bool
	}{
		{"-port 9", func(c Config) bool { return c.Port == 9 }},
		{"-port=9", func(c Config) bool { return c.Port == 9 }},
		{"--port 9", func(c Config) bool { return c.Port == 9 }},
		{"--port=9", func(c Config) bool { return c.Port == 9 }},
		{"-port 8 -port 9", func(c Config) bool { return c.Port == 9 }},
		{"-otlp-endpoint=http://h/?a=b", func(c Config) bool { return c.OTLPEndpoint == "http://h/?a=b" }},
		{"-name -x", func(c Config) bool { return c.Name == "-x" }},
		{"-drain-on-stop -port 9", func(c Config) bool { return c.DrainOnStop && c.Port == 9 }},
		{"-drain-on-stop true -port 9", func(c Config) bool { return c.DrainOnStop && c.Port == 9 }},
		{"-drain-on-stop false", func(c Config) bool { return !c.DrainOnStop }},
		{"--drain-on-stop=1", func(c Config) bool { return c.DrainOnStop }},
		{"-debug", func(c Config) bool { return c.LogLevel == "debug" }},
		{"-debug=true", func(c Config) bool { return c.LogLevel == "debug" }},
		{"-debug true -log-level warn", func(c Config) bool { return c.LogLevel == "debug" }},
		{"-debug false -log-level warn", func(c Config) bool { return c.LogLevel == "warn" }},
		{"–port 9", func(c Config) bool { return c.Port == 9 }},
		{"—port=9", func(c Config) bool { return c.Port == 9 }},
		{"-name “n1”", func(c Config) bool { return c.Name == "n1" }},
		{"-log-level WARNING", func(c Config) bool { return c.LogLevel == "warn" }},
		{"-log-level INFO", func(c Config) bool { return c.LogLevel == "info" }},
		{"-log-format JSON", func(c Config) bool { return c.LogFormat == "json" }},
	} {
		c, err := parse(splitArgs(tc.line), nil, fakeFiles{}.read)
		if err != nil || !tc.want(c) {
			t.Errorf("Parse(%s) = %+v, %v", tc.line, c, err)
		}
	}
}

func TestDebugYieldsToLogLevelOfHigherPrecedence(t *testing.T) {
	c, err := parse(splitArgs("-log-level warn"), []string{"ESTORAJED_DEBUG=true"}, fakeFiles{}.read)
	if err != nil || c.LogLevel != "warn" {
		t.Errorf("log level %s, %v; want warn", c.LogLevel, err)
	}
}

func TestBindFollowsHost(t *testing.T) {
	for line, want := range map[string]string{
		"":                               "127.0.0.1",
		"-host 10.1.2.3":                 "10.1.2.3",
		"-host ::1":                      "::1",
		"-host node1.example":            "",
		"-host node1.example -bind ::1":  "::1",
		"-host 10.1.2.3 -bind 0.0.0.0":   "0.0.0.0",
		"-host 10.1.2.3 -bind *":         "",
		"-host 10.1.2.3 -bind localhost": "localhost",

		"-name a -initialCluster a=http://10.1.2.3:2380":        "10.1.2.3",
		"-name a -initialCluster a=http://node1:2380":           "",
		"-name a -initialCluster a=http://node1:2380 -bind ::1": "::1",
		"-name a -initialCluster a=http://node1:2380 -host ::1": "::1",
	} {
		c, err := parse(splitArgs(line), nil, fakeFiles{}.read)
		if err != nil || c.Bind != want {
			t.Errorf("Parse(%s): listens on %q, %v; want %q", line, c.Bind, err, want)
		}
	}
}

func TestConfigErrorsAreOneLineAndNameTheirSource(t *testing.T) {
	for _, tc := range []struct{ line, variable, file, want string }{
		{"-prot 9", "", "", "-prot is not a flag; did you mean -port? (-help lists them)"},
		{"--data_path d", "", "", "-data_path is not a flag; did you mean -dataPath? (-help lists them)"},
		{"-wherever d", "", "", "-wherever is not a flag (-help lists them)"},
		{"-port", "", "", "-port needs a value: -port PORT"},
		{"-name -port 8000", "", "", "-name needs a value, but -port follows it"},
		{"-dataPath -port=8000", "", "", "-dataPath needs a value, but -port=8000 follows it"},
		{"-debug=perhaps", "", "", "-debug perhaps: must be true or false"},
		{"-port 99999", "", "", "-port 99999: a port is a number from 1 to 65535"},
		{"", "ESTORAJED_PORT=99999", "", "-port 99999 (from ESTORAJED_PORT): a port is a number from 1 to 65535"},
		{"", "", "host: n1\nport: 99999", "-port 99999 (from c.yml, line 2): a port is a number from 1 to 65535"},
		{"-peer-port 8000", "", "", "-peer-port 8000: -port is set to the same port; each listener needs a port of its own"},
		{"-port 2380", "", "", "-etcd-peer-port 2380: -port is set to the same port; each listener needs a port of its own"},
		{"", "ESTORAJED_DATAPATH=d", "", "the environment variable ESTORAJED_DATAPATH is not a setting; did you mean ESTORAJED_DATA_PATH? (-help lists them)"},
		{"", "ESTORAJED_COLOUR=red", "", "the environment variable ESTORAJED_COLOUR is not a setting (-help lists them)"},
		{"", "", "prot: 1", "c.yml, line 1: prot is not a setting; did you mean port?"},
		{"", "", "# all\n\n-port: 1", "c.yml, line 3: -port is not a setting; did you mean port?"},
		{"", "", "port: 1\nhost: h\nport: 1", "c.yml, line 3: port is set twice, first on line 1"},
		{"", "", "port:", "c.yml, line 1: port needs one value, as in 'port: VALUE'"},
		{"", "", "initialCluster: [a, b]", "c.yml, line 1: initialCluster needs one value, as in 'initialCluster: VALUE'"},
		{"", "", "name: &a n1\nzone: *a", "c.yml, line 2: zone needs one value, as in 'zone: VALUE'"},
		{"", "", "<<: {port: 1}", "c.yml, line 1: << is not a setting"},
		{"", "", "config: d.yml", "c.yml, line 1: a configuration file cannot include another file"},
		{"", "", "- port", "-config c.yml: line 1: write one setting per line, as in 'port: 8000'"},
		{"", "", "port: 1\n---\nport: 2", "-config c.yml: holds more than one document"},
		{"", "", "port: 1\n\thost: a", "c.yml, line 2: the line begins with a tab: remove the indentation"},
		{"", "", "\tport: 1", "c.yml, line 1: the line begins with a tab: remove the indentation"},
		{"", "", "name: n1\n  port: 1", "c.yml, line 2: begin settings at the start of the line"},
		{"", "", "```yaml\nport: 1\n```", "c.yml, line 1: this is a Markdown code fence: remove the line"},
		{"", "", "port: 1\n```\n", "c.yml, line 2: this is a Markdown code fence: remove the line"},
		{"", "", "port:\u00a08000", "c.yml, line 1: write 'port: VALUE', with a space after the colon; there is a no-break space in it (U+00A0): retype it"},
		{"", "", "name: n1\nport\u00a0: 1", `c.yml, line 2: "port\u00a0" is not a setting; did you mean port?; there is a no-break space in it (U+00A0): retype it`},
		{"", "", "port:8000\nname: n1", "c.yml, line 1: write 'port: VALUE', with a space after the colon"},
		{"", "", "# all\nport = 8000", "c.yml, line 2: write 'port: VALUE', with a colon"},
		{"", "", "port: 1\nbind: * # all", `c.yml, line 2: put the value in quotes: bind: "*"`},
		{"", "", "name: m\xfcller", "c.yml, line 1: name has a character that is not UTF-8: save the file as UTF-8"},
		{"", "", "name: node–1", "-name node–1 (from c.yml, line 1): a name is 1 to 63 characters from A-Z a-z 0-9 . _ -; there is a typographic dash in it (U+2013): retype it"},
		{"-port\u200b 9", "", "", `"-port\u200b" is not a flag; did you mean -port? (-help lists them); there is a character that cannot be seen in it (U+200B): retype it`},
		{"-config d.yml", "", "", "-config d.yml: file does not exist"},
		{"", "ESTORAJED_CONFIG=d.yml", "", "-config d.yml (from ESTORAJED_CONFIG): file does not exist"},
		{"-add", "", "", "-add true: -initialCluster must list this node and at least one node of the cluster to join"},
	} {
		args, environ := splitArgs(tc.line), []string{tc.variable}
		if tc.file != "" {
			args = append(args, "-config", "c.yml")
		}
		_, err := parse(args, environ, fakeFiles{"c.yml": tc.file}.read)
		if err == nil || err.Error() != tc.want {
			t.Errorf("Parse(%s; %s; %q)\n got   %v\n want  %s", tc.line, tc.variable, tc.file, err, tc.want)
		}
	}
}

func TestEmptyConfigFileIsValid(t *testing.T) {
	for _, text := range []string{"", "\n", "# port: 1\n", "---\n# nothing\n", "{}"} {
		if _, err := parse(splitArgs("-config c.yml"), nil, fakeFiles{"c.yml": text}.read); err != nil {
			t.Errorf("file %q: %v", text, err)
		}
	}
}

func TestKubernetesServiceLinksAreIgnored(t *testing.T) {
	environ := []string{
		"ESTORAJED_PORT=tcp://10.0.0.7:8000", "ESTORAJED_SERVICE_HOST=10.0.0.7", "ESTORAJED_SERVICE_PORT=8000",
		"ESTORAJED_SERVICE_PORT_API=8000", "ESTORAJED_PORT_8000_TCP=tcp://10.0.0.7:8000", "ESTORAJED_PORT_8000_TCP_PROTO=tcp",
		"ESTORAJED_PORT_8000_TCP_PORT=8000", "ESTORAJED_PORT_8000_TCP_ADDR=10.0.0.7", "ESTORAJED_PEER_PORT=udp://10.0.0.8:9000",
	}
	if c, err := parse(nil, environ, fakeFiles{}.read); err != nil || c.Port != 8000 || c.PeerPort != 9000 {
		t.Errorf("port %d, peer port %d, %v; want the defaults", c.Port, c.PeerPort, err)
	}
}

func TestNodeNamePrecedence(t *testing.T) {
	long := strings.Repeat("h", 64)
	for _, tc := range []struct{ line, stored, hostname, want, err string }{
		{"-name n1", "n2", "box", "n1", ""}, // node.Open later refuses the directory, because it belongs to n2
		{"", "n2", "box", "n2", ""},
		{"", "", "box", "box", ""},
		{"", "n2", long, "n2", ""},
		{"", "", "my box", "", `the host name "my box" is not a valid node name (a name is 1 to 63 characters from A-Z a-z 0-9 . _ -): choose a name with -name`},
		{"", "", long, "", "the host name " + long + " is not a valid node name (a name is 1 to 63 characters from A-Z a-z 0-9 . _ -): choose a name with -name"},
		{"-initialCluster n1=http://h:2380", "", "n1", "n1", ""},
		{"-initialCluster n1=http://h:2380", "", "box", "", `-initialCluster n1=http://h:2380: does not name this node, "box": add it to the list, or set -name to this node's name in the list`},
	} {
		c, err := parse(splitArgs(tc.line), nil, fakeFiles{}.read)
		if err != nil {
			t.Fatal(err)
		}
		c, err = c.WithName(tc.stored, tc.hostname)
		if c.Name != tc.want || (err == nil) != (tc.err == "") || err != nil && err.Error() != tc.err {
			t.Errorf("%s, stored %q, host %q: named %q, %v; want %q, %s", tc.line, tc.stored, tc.hostname, c.Name, err, tc.want, tc.err)
		}
	}
}

func TestCheckConfigOutputIsAnEquivalentConfigFile(t *testing.T) {
	line := "-name n1 -host db.example -port 9 -debug -max-value-size 1M -scrub-period 1d12h -initialCluster n1=http://h:2380 -dataPath /a#b:\tc"
	want, err := parse(strings.Split(line, " "), nil, fakeFiles{}.read)
	if err != nil {
		t.Fatal(err)
	}
	var printed bytes.Buffer
	Write(&printed, want)
	got, err := parse(splitArgs("-config c.yml"), nil, fakeFiles{"c.yml": printed.String()}.read)
	if err != nil {
		t.Fatalf("%v in\n%s", err, printed.String())
	}
	if diff := cmp.Diff(want, got, ignoreSettings()...); diff != "" {
		t.Errorf("the configuration changed when parsed again (-want +got):\n%s\nprinted configuration:\n%s", diff, printed.String())
	}
}

func TestConfigFileSizeIsLimited(t *testing.T) {
	path := filepath.Join(t.TempDir(), "c.yml")
	for _, tc := range []struct {
		size int
		want string
	}{{1 << 20, ""}, {1<<20 + 1, "longer than 1MiB"}} {
		if err := os.WriteFile(path, make([]byte, tc.size), 0o600); err != nil {
			t.Fatal(err)
		}
		text, err := ReadFile(path)
		if tc.want == "" && (err != nil || len(text) != tc.size) || tc.want != "" && fmt.Sprint(err) != tc.want {
			t.Errorf("%d bytes: read %d, %v; want error %q", tc.size, len(text), err, tc.want)
		}
	}
	if _, err := ReadFile(filepath.Join(path, "x")); err == nil || errors.Is(err, fs.ErrNotExist) {
		t.Errorf("reading a path below a regular file: got %v, want an error other than ErrNotExist", err)
	}
}

// ignoreSettings makes a comparison ignore where the settings come from.
func ignoreSettings() []cmp.Option {
	return []cmp.Option{cmpopts.IgnoreFields(Config{}, "Settings", "File"), cmpopts.IgnoreUnexported(Config{})}
}

func FuzzParse(f *testing.F) {
	f.Add("-port 9 --debug true", "ESTORAJED_ZONE=z", "port: 9\nname: 'x'")
	f.Add("check-config -h=", "ESTORAJED_=", "a: &a [*a]")
	f.Fuzz(func(t *testing.T, line, variable, file string) {
		_, err := parse(append(splitArgs(line), "-config", "c.yml"), []string{variable}, fakeFiles{"c.yml": file}.read)
		if err != nil && strings.ContainsAny(err.Error(), "\n\r") {
			t.Errorf("error %q has several lines, want one", err)
		}
	})
}
