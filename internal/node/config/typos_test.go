package config

import (
	"encoding/binary"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/google/go-cmp/cmp"
)

func TestQuotesAndSpacesAroundValuesAreTrimmed(t *testing.T) {
	for text, want := range map[string]string{
		"n1": "n1", " n1\u00a0": "n1", "\ufeffn1\u200b": "n1", `"n1"`: "n1", "'n1'": "n1", "“n1”": "n1", "„n1“": "n1", "« n1 »": "n1", "`n1`": "n1",
		`"`: `"`, `"n1`: `"n1`, "“n1\"": "“n1\"", "": "", `""`: "", "a b": "a b",
	} {
		if got := TrimValue(text); got != want {
			t.Errorf("TrimValue(%q) = %q, want %q", text, got, want)
		}
	}
}

// encodings returns an encoder for each way that an editor may save a file: character encodings and line endings.
func encodings() map[string]func(string) []byte {
	utf16Encoder := func(order binary.AppendByteOrder, bom string) func(string) []byte {
		return func(text string) (b []byte) {
			for _, unit := range utf16.Encode([]rune(bom + text)) {
				b = order.AppendUint16(b, unit)
			}
			return b
		}
	}
	withLineEnding := func(end string) func(string) []byte {
		return func(text string) []byte { return []byte(strings.ReplaceAll(text, "\n", end)) }
	}
	return map[string]func(string) []byte{
		"UTF-8": withLineEnding("\n"), "CRLF": withLineEnding("\r\n"), "CR": withLineEnding("\r"), "BOM": func(text string) []byte { return []byte("\ufeff" + text) },
		"UTF-16LE": utf16Encoder(binary.LittleEndian, ""), "UTF-16BE": utf16Encoder(binary.BigEndian, ""),
		"UTF-16LE with BOM": utf16Encoder(binary.LittleEndian, "\ufeff"), "UTF-16BE with BOM": utf16Encoder(binary.BigEndian, "\ufeff"),
	}
}

func TestConfigFileEncodingDoesNotMatter(t *testing.T) {
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		lines := []string{"name: n1", "port: 8001", "zone: 'z'", "dataPath: \"/srv/é ü\"", "# für später", "", "max-value-size: 1M", "debug: yes"}
		rng.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
		text := strings.Join(lines[:1+rng.IntN(len(lines))], "\n") + "\n"
		want, err := parse(splitArgs("-config c.yml"), nil, fakeFiles{"c.yml": text}.read)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for name, encode := range encodings() {
			got, err := parse(splitArgs("-config c.yml"), nil, fakeFiles{"c.yml": string(encode(text))}.read)
			if diff := cmp.Diff(want, got, cmp.AllowUnexported(Config{}, Setting{})); err != nil || diff != "" {
				t.Errorf("seed %d, %s: %v\n%s", seed, name, err, diff)
			}
		}
	}
}

func TestConfigCommentsMayHaveAnyEncoding(t *testing.T) {
	c, err := parse(splitArgs("-config c.yml"), nil, fakeFiles{"c.yml": "port: 9 # f\xfcr\n"}.read)
	if err != nil || c.Port != 9 {
		t.Errorf("port %d, error %v; want port 9", c.Port, err)
	}
}

func TestDataPathExpandsHomeLikeAShell(t *testing.T) {
	environ := map[string]string{"HOME": "/home/ann", "DISK": "/mnt/d1"}
	for path, want := range map[string]string{
		"data": "data", "/srv/a b": "/srv/a b", "~": "/home/ann", "~/data": "/home/ann/data", "~root/data": "/root/data", "$HOME/data": "/home/ann/data",
		"${DISK}/data": "/mnt/d1/data", " /srv/data\u00a0": "/srv/data", `"/srv/data"`: "/srv/data", "a~b": "a~b", "cost$": "cost$",
		"~nobody-here/data": "! there is no user nobody-here here; write the whole path, or ./~nobody-here/data for a folder of that name",
		"$DISK2/data":       "! DISK2 is not set in the environment: write the whole path",
		"''":                "! not a path",
	} {
		got, err := expandPath(path, func(name string) string { return environ[name] })
		if err != nil {
			got = "! " + err.Error()
		}
		if got != want {
			t.Errorf("expandPath(%q) = %q, want %q", path, got, want)
		}
	}
}

func TestExistingLiteralDataPathIsNotExpanded(t *testing.T) {
	t.Chdir(t.TempDir())
	c, err := parse([]string{"-dataPath=~/data"}, nil, fakeFiles{}.read)
	if err != nil {
		t.Fatal(err)
	}
	getenv := EnvLookup([]string{"HOME=/home/ann"})
	if expanded, err := c.withDataPath(getenv); err != nil || expanded.DataPath != "/home/ann/data" || expanded.Setting("dataPath").Text != expanded.DataPath {
		t.Errorf("data path %s, error %v; want /home/ann/data", expanded.DataPath, err)
	}
	if err := os.MkdirAll("~/data", 0o700); err != nil { // a folder literally named "~", which existing installations may have
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join("~/data", "lock"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if literal, err := c.withDataPath(getenv); err != nil || literal.DataPath != "~/data" || len(literal.Notes(getenv)) != 1 {
		t.Errorf("data path %s, error %v; want the existing folder ~/data and one warning", literal.DataPath, err)
	}
}

func TestSettingsWithoutEffectAreReported(t *testing.T) {
	for _, tc := range []struct {
		line, variable string
		want           []string
	}{
		{"", "", nil},
		{"-replace-after 15m -drain-on-stop=false -trace-sample 0.01", "", nil}, // the defaults
		{"-replace-after 1h -drain-on-stop", "", nil},
		{"-trace-sample 1", "", []string{"-trace-sample"}},
		{"-trace-sample 1", "OTEL_EXPORTER_OTLP_ENDPOINT=http://c:4318", nil},
		{"-trace-sample 1 -otlp-endpoint http://c:4318", "OTEL_TRACES_SAMPLER=always_on", []string{"-trace-sample"}},
		{"-log-level warn", "ESTORAJED_DEBUG=1", []string{"-debug"}},
		{"-port 8 -port 9", "", []string{"-port"}},
		{"-port 9 -port 9", "", nil},
		{"-name a -initialCluster a=http://127.0.0.1:1,b=http://b:1", "", []string{"-initialCluster"}},
		{"-name a -initialCluster a=http://127.0.0.1:1,b=http://127.0.0.2:1", "", nil},
	} {
		environ := []string{tc.variable}
		c, err := parse(splitArgs(tc.line), environ, fakeFiles{}.read)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, n := range c.Notes(EnvLookup(environ)) {
			got = append(got, n.Setting)
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s; %s: warnings about %q, want %q", tc.line, tc.variable, got, tc.want)
		}
	}
}
