package telemetry

import (
	"bytes"
	"fmt"
	"strings"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/hashicorp/go-hclog"
)

// A JournalSender writes one entry to systemd's journal, as journal.Send of go-systemd does.
type JournalSender func(message string, priority journal.Priority, fields map[string]string) error

// A journalSink writes each message to systemd's journal as one entry. The message's arguments become fields, so that
// journalctl can search by TRACE_ID. A message that the journal rejects goes to the standard error stream.
type journalSink struct {
	level func() hclog.Level
	send  JournalSender
	lines *lines

	// The fields below need no lock, because hclog never calls Accept concurrently.
	format hclog.Logger // formats a message into the buffer below
	text   bytes.Buffer
}

// newJournalLogger makes the logger for a process whose standard error stream is the journal.
func newJournalLogger(options *hclog.LoggerOptions, send JournalSender, l *lines) hclog.Logger {
	options.Output = counting{l}
	logger := hclog.NewInterceptLogger(options)
	sink := &journalSink{level: logger.GetLevel, send: send, lines: l}
	sink.format = hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: &sink.text, DisableTime: true})
	logger.RegisterSink(sink)
	return logger
}

// Type counting is a log output that counts messages and discards them. The journalSink does the writing.
type counting struct{ *lines }

func (c counting) LevelWrite(level hclog.Level, p []byte) (int, error) {
	c.count(level)
	return len(p), nil
}

// Accept writes one message to the journal. It checks the log level itself, because hclog passes every message to its
// sinks.
func (s *journalSink) Accept(name string, level hclog.Level, message string, args ...any) {
	if level < s.level() {
		return
	}
	s.text.Reset()
	s.format.ResetNamed(name).Log(level, message, args...)
	text, fields := s.text.String(), journalFields(args)
	s.lines.patience.runWithTimeout(func() {
		if s.send(strings.TrimRight(text, " \n"), journal.Priority(priorities[indexOf(level)]), fields) != nil {
			_, _ = s.lines.to.Write(s.lines.prefixed(level, []byte(text)))
		}
	})
}

// journalFields converts a message's key-value arguments to journal fields with valid names. For example, trace_id
// becomes TRACE_ID.
func journalFields(args []any) map[string]string {
	fields := map[string]string{"SYSLOG_IDENTIFIER": "estorajed"}
	for i := 0; i+1 < len(args); i += 2 {
		name := strings.Map(func(r rune) rune {
			if 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' {
				return r
			}
			return '_'
		}, strings.ToUpper(fmt.Sprint(args[i])))
		name = strings.TrimLeft(name, "_0123456789")
		if name != "" && name != "MESSAGE" && name != "PRIORITY" { // the journal reserves these two names
			fields[name] = fmt.Sprint(args[i+1])
		}
	}
	return fields
}
