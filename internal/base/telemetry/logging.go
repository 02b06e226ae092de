package telemetry

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

// A LogConfig says what is logged, and how.
type LogConfig struct {
	Level  string    // -log-level: trace, debug, info, warn, error or off
	Format string    // -log-format: text or json
	Output io.Writer // log destination; the daemon uses standard error
	Getenv func(string) string

	// Journal sends structured entries to systemd's journal. It is used only if Format is text and Output goes to the
	// journal. If Journal is nil, text for the journal is written to Output, with a priority prefix on each line.
	Journal JournalSender
	Sink    hclog.SinkAdapter // also gets each message, whatever its level; may be nil
}

// NewLogger makes the logger of a node. Messages are counted by level. If the output is systemd's journal, text
// messages omit the time, because the journal adds its own.
func NewLogger(cfg LogConfig, m *Metrics) (hclog.Logger, error) {
	if cfg.Getenv == nil {
		cfg.Getenv = os.Getenv
	}
	level := hclog.LevelFromString(cfg.Level)
	if level == hclog.NoLevel {
		return nil, fmt.Errorf("-log-level is %q; valid values are trace, debug, info, warn, error and off", cfg.Level)
	}
	if cfg.Format != "text" && cfg.Format != "json" {
		return nil, fmt.Errorf("-log-format is %q; valid values are text and json", cfg.Format)
	}
	w := &logWriter{out: cfg.Output, isJournal: cfg.Format == "text" && IsJournal(cfg.Output, cfg.Getenv("JOURNAL_STREAM"))}
	for i := range w.counters {
		w.counters[i] = m.LogMessages.At(i)
	}
	options := &hclog.LoggerOptions{
		Level:       level,
		JSONFormat:  cfg.Format == "json",
		Output:      w,
		DisableTime: w.isJournal,
		TimeFn:      func() time.Time { return time.Now().UTC() },
	}
	logger := hclog.NewInterceptLogger(options)
	if w.isJournal && cfg.Journal != nil {
		logger = newJournalLogger(options, cfg.Journal, w)
	}
	if cfg.Sink != nil {
		logger.RegisterSink(cfg.Sink)
	}
	w.guard.onDropped = func(messages int) {
		logger.Warn("the log output was blocked for a while, so messages were dropped", "messages", messages)
	}
	return logger, nil
}

// A logWriter receives hclog's output: one formatted message per call, under hclog's own lock.
type logWriter struct {
	out       io.Writer
	isJournal bool
	counters  [LevelError + 1]prometheus.Counter

	guard timeoutGuard
}

// Write exists only to implement io.Writer. hclog always calls LevelWrite instead.
func (w *logWriter) Write(p []byte) (int, error) { return w.out.Write(p) }

// LevelWrite counts a message and writes it.
func (w *logWriter) LevelWrite(level hclog.Level, p []byte) (int, error) {
	w.count(level)
	text := w.withPriorityPrefix(level, p)
	w.guard.runWithTimeout(func() { _, _ = w.out.Write(text) }) // there is no place to report an error
	return len(p), nil
}

func (w *logWriter) count(level hclog.Level) { w.counters[levelIndex(level)].Inc() }

// priorities maps log levels to syslog priorities.
var priorities = [...]int{LevelTrace: 7, LevelDebug: 7, LevelInfo: 6, LevelWarn: 4, LevelError: 3}

// levelIndex returns the index of level in Levels.Values.
func levelIndex(level hclog.Level) int {
	return min(max(int(level-hclog.Trace), LevelTrace), LevelError)
}

// withPriorityPrefix returns a copy of p. If the output is systemd's journal, each line gets a priority prefix.
func (w *logWriter) withPriorityPrefix(level hclog.Level, p []byte) []byte {
	if !w.isJournal {
		return bytes.Clone(p)
	}
	// The prefix <N> sets a line's priority; see sd-daemon(3). A message of several lines needs the prefix on each
	// line.
	var text bytes.Buffer
	for line := range bytes.Lines(p) {
		fmt.Fprintf(&text, "<%d>%s", priorities[levelIndex(level)], line)
	}
	return text.Bytes()
}

// A timeoutGuard puts a timeout on log writes, so that a blocked output cannot stall the node. For example, a write
// blocks if the output is a paused terminal, or a pipe that nobody reads.
type timeoutGuard struct {
	blocked   chan struct{}      // closed when the write that timed out returns; nil while the output works
	dropped   int                // number of messages dropped while the output was blocked
	onDropped func(messages int) // called with the number of dropped messages once the log works again
}

const logWriteTimeout = time.Second // longest wait for one message

// runWithTimeout runs a function that writes one log message, and waits at most logWriteTimeout for it to return. While
// a write remains blocked, all further messages are dropped. Calls must not overlap.
func (g *timeoutGuard) runWithTimeout(write func()) {
	if g.blocked != nil {
		select {
		case <-g.blocked:
			if g.dropped > 0 {
				go g.onDropped(g.dropped) // needs its own goroutine, because onDropped logs and so re-enters runWithTimeout
			}
			g.blocked, g.dropped = nil, 0
		default:
			g.dropped++
			return
		}
	}
	written := make(chan struct{})
	go func() {
		defer close(written)
		write()
	}()
	select {
	case <-written:
	case <-time.After(logWriteTimeout):
		g.blocked = written
	}
}

// IsJournal reports whether output is the stream that systemd connected to its journal. The stream argument is the
// value of the environment variable JOURNAL_STREAM, which has the form device:inode.
func IsJournal(output io.Writer, stream string) bool {
	f, ok := output.(*os.File)
	if !ok {
		return false
	}
	device, inode, ok := strings.Cut(stream, ":")
	if !ok {
		return false
	}
	stat, err := f.Stat()
	if err != nil {
		return false
	}
	sys, ok := stat.Sys().(*syscall.Stat_t)
	return ok && strconv.FormatUint(uint64(sys.Dev), 10) == device && strconv.FormatUint(sys.Ino, 10) == inode
}
