package telemetry_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-hclog"

	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

func TestErrorNamesInvalidLogSetting(t *testing.T) {
	for _, tc := range []struct{ level, format, want string }{
		{"loud", "text", `-log-level is "loud"`},
		{"", "text", `-log-level is ""`},
		{"info", "xml", `-log-format is "xml"`},
	} {
		_, err := telemetry.NewLogger(telemetry.LogConfig{Level: tc.level, Format: tc.format, Output: &bytes.Buffer{}}, telemetry.NewMetrics(nil))
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("level %q, format %q: %v, want %s", tc.level, tc.format, err, tc.want)
		}
	}
}

func TestLevelsAreFilteredAndCounted(t *testing.T) {
	m, out := telemetry.NewMetrics(nil), &bytes.Buffer{}
	logger := newLogger(t, telemetry.LogConfig{Level: "info", Format: "text", Output: out}, m)
	logger.Named("store").Debug("not seen")
	logger.Info("disk is full", "free", 12)
	logger.Named("store").Warn("w")
	logger.With("a", 1).Warn("w")
	logger.Error("e")
	if got := strings.Count(out.String(), "\n"); got != 4 {
		t.Errorf("%d lines, want 4:\n%s", got, out)
	}
	if !strings.Contains(out.String(), "[INFO]  disk is full: free=12\n") {
		t.Errorf("the log lacks the expected 'disk is full' line:\n%s", out)
	}
	for level, want := range map[string]float64{"trace": 0, "debug": 0, "info": 1, "warn": 2, "error": 1} {
		if got := telemetry.Count(m.LogMessages.At(telemetry.Levels.Index(level))); got != want {
			t.Errorf("%v messages counted at level %s, want %v", got, level, want)
		}
	}
}

func TestJSONLinesCarryTheTrace(t *testing.T) {
	out := &bytes.Buffer{}
	logger := newLogger(t, telemetry.LogConfig{Level: "debug", Format: "json", Output: out}, telemetry.NewMetrics(nil))
	var tr telemetry.Trace
	tr.ID[0], tr.Span[0] = 0xab, 0xcd
	logger.Debug("request", append(tr.Fields(), "status", 200)...)
	var line struct {
		Message string    `json:"@message"`
		Level   string    `json:"@level"`
		Time    time.Time `json:"@timestamp"`
		TraceID string    `json:"trace_id"`
		SpanID  string    `json:"span_id"`
		Status  int       `json:"status"`
	}
	if err := json.Unmarshal(out.Bytes(), &line); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if line.Message != "request" || line.Level != "debug" || line.Status != 200 || line.TraceID != tr.ID.String() || line.SpanID != tr.Span.String() {
		t.Errorf("the line is %+v; want a debug line 'request' with status 200 and the trace's ids", line)
	}
	if line.Time.Location() != time.UTC || time.Since(line.Time) > time.Minute {
		t.Errorf("the timestamp is %v, want about %v in UTC", line.Time, time.Now().UTC())
	}
}

func TestJournalLinesHavePriorities(t *testing.T) {
	const message = "a\nb"
	for _, tc := range []struct {
		name, format string
		journal      bool
		want         string
	}{
		{"text under systemd", "text", true, "<4>[WARN]  full:\n<4>  path=\n<4>  | a\n<4>  | b\n<4>  \n<3>[ERROR] failed\n<6>[INFO]  started\n<7>[DEBUG] d\n<7>[TRACE] t\n"},
		{"text elsewhere", "text", false, ""},
		{"JSON under systemd", "json", true, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f, stream := journalStream(t)
			if !tc.journal {
				stream = "1:1"
			}
			logger := newLogger(t, telemetry.LogConfig{Level: "trace", Format: tc.format, Output: f, Getenv: func(string) string { return stream }}, telemetry.NewMetrics(nil))
			logger.Warn("full", "path", message)
			logger.Error("failed")
			logger.Info("started")
			logger.Debug("d")
			logger.Trace("t")
			b, err := os.ReadFile(f.Name())
			if err != nil {
				t.Fatal(err)
			}
			if tc.want == "" {
				if bytes.HasPrefix(b, []byte("<")) {
					t.Errorf("the first line has a priority prefix, want none: %s", b)
				}
				return
			}
			if string(b) != tc.want {
				t.Errorf("got  %q\nwant %q", b, tc.want)
			}
		})
	}
}

func TestJournalHasOneEntryPerMessage(t *testing.T) {
	type entry struct {
		message  string
		priority journal.Priority
		fields   map[string]string
	}
	var got []entry
	var sendErr error
	f, stream := journalStream(t)
	m := telemetry.NewMetrics(nil)
	logger := newLogger(t, telemetry.LogConfig{
		Level: "info", Format: "text", Output: f, Getenv: func(string) string { return stream },
		Journal: func(message string, priority journal.Priority, fields map[string]string) error {
			got = append(got, entry{message, priority, fields})
			return sendErr
		},
	}, m)
	logger.Debug("not seen")
	logger.With("trace_id", "4bf9").Named("api").Warn("request failed", "status", 503, "_odd-name", "a\nb", "priority", "0", "message", "x")
	logger.SetLevel(hclog.Debug)
	logger.Debug("seen now")
	sendErr = errors.New("no journal")
	logger.Error("disk failed")
	want := []entry{
		{"[WARN]  api: request failed: trace_id=4bf9 status=503\n  _odd-name=\n  | a\n  | b\n   priority=0 message=x", journal.PriWarning, map[string]string{
			"SYSLOG_IDENTIFIER": "estorajed", "TRACE_ID": "4bf9", "STATUS": "503", "ODD_NAME": "a\nb",
		}},
		{"[DEBUG] seen now", journal.PriDebug, map[string]string{"SYSLOG_IDENTIFIER": "estorajed"}},
		{"[ERROR] disk failed", journal.PriErr, map[string]string{"SYSLOG_IDENTIFIER": "estorajed"}},
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(entry{})); diff != "" {
		t.Errorf("entries (-want +got):\n%s", diff)
	}
	written, err := os.ReadFile(f.Name())
	if err != nil {
		t.Fatal(err)
	}
	if string(written) != "<3>[ERROR] disk failed\n" {
		t.Errorf("the stream got %q, want the message that the journal refused", written)
	}
	for level, want := range map[string]float64{"debug": 1, "warn": 1, "error": 1} {
		if got := telemetry.Count(m.LogMessages.At(telemetry.Levels.Index(level))); got != want {
			t.Errorf("%v messages counted at level %s, want %v", got, level, want)
		}
	}
}

func TestUnreadLogDoesNotBlock(t *testing.T) {
	reader, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer writer.Close()
	logger := newLogger(t, telemetry.LogConfig{Level: "info", Format: "text", Output: writer}, telemetry.NewMetrics(nil))
	began := time.Now()
	for range 1000 {
		logger.Info(strings.Repeat("x", 1000)) // far more than a pipe holds
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("1000 messages took %v, want at most 30s", took)
	}
	reported := make(chan bool, 1)
	go func() {
		defer reader.Close()
		lines := bufio.NewScanner(reader)
		for lines.Scan() {
			if strings.Contains(lines.Text(), "messages were dropped: messages=") {
				reported <- true
				return
			}
		}
	}()
	poll.UntilTrue(t, time.Minute, "the log says that messages were dropped", func() bool {
		logger.Info("the log is read again")
		return len(reported) > 0
	})
}

// journalStream creates a file that stands in for systemd's journal stream. It also returns the matching value of
// JOURNAL_STREAM.
func journalStream(t *testing.T) (*os.File, string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "journal"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	sys := info.Sys().(*syscall.Stat_t)
	return f, fmt.Sprintf("%d:%d", sys.Dev, sys.Ino)
}

func newLogger(t *testing.T, cfg telemetry.LogConfig, m *telemetry.Metrics) hclog.Logger {
	t.Helper()
	logger, err := telemetry.NewLogger(cfg, m)
	if err != nil {
		t.Fatal(err)
	}
	return logger
}
