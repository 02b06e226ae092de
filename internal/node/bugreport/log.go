package bugreport

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// A Log keeps so many lines. Each message has only a part of them, so that a flood of one hides no other.
const (
	linesMax           = 1000
	linesPerMessageMax = 100
)

// textFields are the fields whose texts are kept, once they are redacted. A new field is left out until it is listed.
var textFields = strings.Fields(`after ahead cause delay detected_by elapsed error expires hint key_hash message method name next_try
	node peer reason route stack step steps token took trace_id version waited what why`)

// privateInLog matches what else a line can have: an IP address, which may be a client's, and a prefix or a rule.
var privateInLog = regexp.MustCompile(`\b\d+\.\d+\.\d+\.\d+\b|\[[0-9a-f.]*:[^]]*\]|\S*[/=]\S*`)

// redactField returns what is kept of a text. A line about a setting keeps none, because that may quote a bare prefix.
func redactField(field, text string, args []any) (kept string, ok bool) {
	switch {
	case !slices.Contains(textFields, field) || len(args) > 0 && args[0] == "setting":
		return "", false
	case field == "route" || field == "stack":
		return text, true
	}
	return privateInLog.ReplaceAllStringFunc(redact(text), func(word string) string {
		if word == "input/output" || word == "i/o" { // of the system's errors
			return word
		}
		return redacted
	}), true
}

// A Log keeps the latest lines of the node's log, without what is private. It is an hclog.SinkAdapter.
type Log struct {
	mu    sync.Mutex // guards the fields below
	lines []line     // oldest first
}

type line struct{ message, text string }

// Accept takes a message, unless it is for debugging.
func (l *Log) Accept(name string, level hclog.Level, message string, args ...any) {
	if level < hclog.Info {
		return
	}
	var text strings.Builder
	fmt.Fprintf(&text, "%s [%s] %s:", time.Now().UTC().Format(hclog.TimeFormat), level, strings.TrimSpace(name+" "+redact(message)))
	for i := 0; i+1 < len(args); i += 2 {
		switch field, value := fmt.Sprint(args[i]), args[i+1]; value.(type) {
		case bool, int, int64, uint32, uint64, float64, time.Duration, time.Time:
			fmt.Fprintf(&text, " %s=%v", field, value)
		default:
			if kept, ok := redactField(field, fmt.Sprint(value), args); ok {
				fmt.Fprintf(&text, " %s=%.2000q", field, kept)
			}
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest, alike := 0, 0
	for i, old := range slices.Backward(l.lines) {
		if old.message == message {
			if alike++; alike == linesPerMessageMax {
				oldest = i
			}
		}
	}
	if alike == linesPerMessageMax || len(l.lines) == linesMax {
		l.lines = slices.Delete(l.lines, oldest, oldest+1)
	}
	l.lines = append(l.lines, line{message, text.String()})
}

// String returns the lines. l may be nil.
func (l *Log) String() string {
	if l == nil {
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	var text strings.Builder
	for _, line := range l.lines {
		text.WriteString(line.text + "\n")
	}
	return text.String()
}
