package cluster

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// Repeated messages are rate-limited: each is logged at most logBurst times per logPeriod.
const (
	logPeriod = time.Minute
	logBurst  = 3
)

// ignoredWarnings lists etcd's routine warnings, which no operator can act on because etcd is embedded. One is even
// dangerous: it advises removing the data directory, which also holds this node's user data.
func ignoredWarnings() []string {
	return []string{
		"Running http and grpc server on single port. This is not recommended for production.",
		"simple token is not cryptographically signed",
		"data-dir used by this member must be removed",
		"failed to update storage version", // a new voter logs this until it learns the cluster's version
	}
}

// newLogger makes a logger for etcd's code. It passes messages of level warn and above to logFunc. A fatal or panic
// message would normally end the process. This logger instead calls fatalFunc with the reason, and ends only the
// calling goroutine.
func newLogger(logFunc func(level, message string, fields []any), fatalFunc func(error)) *zap.Logger {
	core := zapcore.NewSamplerWithOptions(logCore{logFunc: logFunc}, logPeriod, logBurst, 0)
	hook := fatalHook(fatalFunc)
	return zap.New(core, zap.WithFatalHook(hook), zap.WithPanicHook(hook))
}

// fatalHook handles a log message after which etcd expects the process to end.
type fatalHook func(error)

func (fatal fatalHook) OnWrite(entry *zapcore.CheckedEntry, fields []zapcore.Field) {
	fatal(errorOf(entry.Message, fields))
	runtime.Goexit()
}

// errorOf returns a log message as an error. If one of the fields holds an error, the result wraps it. The wrapped
// error decides whether etcd may be restarted (see retryable).
func errorOf(message string, fields []zapcore.Field) error {
	if message == "failed to find local ID in cluster members" { // etcd was asked for its status just after its removal
		return errNotMember
	}
	for _, f := range fields {
		if err, ok := f.Interface.(error); ok && f.Type == zapcore.ErrorType {
			return fmt.Errorf("%s: %w", message, err)
		}
	}
	return errors.New(message)
}

// A logCore passes zap's entries on as a level, a message and fields.
type logCore struct {
	logFunc func(level, message string, fields []any)
	fields  []zapcore.Field
}

func (logCore) Enabled(l zapcore.Level) bool { return l >= zapcore.WarnLevel }

func (c logCore) With(fields []zapcore.Field) zapcore.Core {
	return logCore{c.logFunc, append(slices.Clip(c.fields), fields...)}
}

func (c logCore) Check(e zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if !c.Enabled(e.Level) || slices.Contains(ignoredWarnings(), e.Message) {
		return checked
	}
	return checked.AddCore(e, c)
}

func (c logCore) Write(e zapcore.Entry, fields []zapcore.Field) error {
	m := zapcore.NewMapObjectEncoder()
	for _, f := range append(slices.Clip(c.fields), fields...) {
		f.AddTo(m)
	}
	var list []any
	for _, key := range slices.Sorted(maps.Keys(m.Fields)) {
		list = append(list, key, m.Fields[key])
	}
	c.logFunc(e.Level.String(), e.Message, list)
	return nil
}

func (logCore) Sync() error { return nil }
