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
	level  func() hclog.Level
	send   JournalSender
	writer *logWriter

	// The fields below need no lock, because hclog never calls Accept concurrently.
	formatter hclog.Logger // formats a message into the buffer below
	buf       bytes.Buffer
}

// newJournalLogger makes the logger for a process whose standard error stream goes to systemd's journal.
func newJournalLogger(options *hclog.LoggerOptions, send JournalSender, w *logWriter) hclog.InterceptLogger {
	options.Output = countingWriter{w}
	logger := hclog.NewInterceptLogger(options)
	sink := &journalSink{level: logger.GetLevel, send: send, writer: w}
	sink.formatter = hclog.New(&hclog.LoggerOptions{Level: hclog.Trace, Output: &sink.buf, DisableTime: true})
	logger.RegisterSink(sink)
	return logger
}

// A countingWriter is a log output that counts messages and discards them. The journalSink does the writing.
type countingWriter struct{ *logWriter }

func (c countingWriter) LevelWrite(level hclog.Level, p []byte) (int, error) {
	c.count(level)
	return len(p), nil
}

// Accept writes one message to the journal. It checks the log level itself, because hclog passes messages of all levels
// to its sinks.
func (s *journalSink) Accept(name string, level hclog.Level, message string, args ...any) {
	if level < s.level() {
		return
	}
	s.buf.Reset()
	s.formatter.ResetNamed(name).Log(level, message, args...)
	text, fields := s.buf.String(), journalFields(args)
	s.writer.guard.runWithTimeout(func() {
		if s.send(strings.TrimRight(text, " \n"), journal.Priority(priorities[levelIndex(level)]), fields) != nil {
			_, _ = s.writer.out.Write(s.writer.withPriorityPrefix(level, []byte(text)))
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
