// Package bugreport makes the archive of 'estorajed report'. People hand that to strangers, so it has no secrets, keys or
// values. Its callers choose what goes in, and this package redacts what errors may have brought along.
package bugreport

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"maps"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/expfmt"
)

// Files holds texts by their file's name.
type Files map[string]string

// private matches all in which an error can name a key or a secret: quoted text, the name of a key's file, and a token.
var private = regexp.MustCompile(`"(?:[^"\\]|\\.)*"?|` + "`[^`]*`?" + `|(?:(?:^|[\s/])k-|\bquarantine/|\besto_)[^\s:,;)]+|\bh-[0-9a-f]{64}`)

const redacted = "[redacted]"

func redact(text string) string { return private.ReplaceAllString(text, redacted) }

// JSON returns v as JSON, with each of its strings redacted.
func JSON(v any) string {
	text, _ := json.Marshal(v) // the API's types can always be encoded
	var tree any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&tree)
	text, _ = json.MarshalIndent(redactAll(tree), "", "  ")
	return string(text) + "\n"
}

func redactAll(v any) any {
	switch v := v.(type) {
	case string:
		return redact(v)
	case []any:
		for i := range v {
			v[i] = redactAll(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = redactAll(v[name])
		}
	}
	return v
}

// Metrics returns a scrape, without the metrics that name prefixes of keys.
func Metrics(g prometheus.Gatherer) string {
	var text strings.Builder
	families, _ := g.Gather() // it returns what it could gather
	for _, f := range families {
		if !strings.HasPrefix(f.GetName(), "estorajed_prefix_") {
			_, _ = expfmt.MetricFamilyToText(&text, f)
		}
	}
	return text.String()
}

// Goroutines returns the stacks of all goroutines, without the arguments of their calls.
func Goroutines() string {
	var text strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&text, 1)
	return text.String()
}

// Archive returns the files in one folder of a compressed tar file.
func (f Files) Archive(now time.Time) ([]byte, error) {
	var archive bytes.Buffer
	compressor := gzip.NewWriter(&archive)
	w := tar.NewWriter(compressor)
	for _, name := range slices.Sorted(maps.Keys(f)) {
		err := w.WriteHeader(&tar.Header{Name: "estorajed-report/" + name, Mode: 0o644, Size: int64(len(f[name])), ModTime: now.Truncate(time.Second)})
		if err == nil {
			_, err = w.Write([]byte(f[name]))
		}
		if err != nil {
			return nil, err
		}
	}
	err := errors.Join(w.Close(), compressor.Close())
	return archive.Bytes(), err
}
