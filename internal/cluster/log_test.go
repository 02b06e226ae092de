package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
	"go.uber.org/zap"
)

func TestFatalLogOfEtcdEndsOnlyItsGoroutine(t *testing.T) {
	for _, tc := range []struct {
		level string
		emit  func(*zap.Logger)
	}{
		{"fatal", func(l *zap.Logger) { l.Fatal("the disk is gone", zap.Error(errors.New("EIO"))) }},
		{"panic", func(l *zap.Logger) { l.Named("raft").Sugar().Panicf("the disk is %s: EIO", "gone") }},
	} {
		t.Run(tc.level, func(t *testing.T) {
			var logged []string
			var cause error
			l := newLogger(func(level, message string, fields []any) {
				logged = append(logged, fmt.Sprintln(level, message, fields))
			}, func(err error) { cause = err })
			done, survived := make(chan struct{}), false
			go func() {
				defer close(done)
				tc.emit(l.With(zap.Int("n", 1)))
				survived = true
			}()
			<-done
			if survived {
				t.Error("the goroutine continued after the log call; want it to exit")
			}
			if cause == nil || cause.Error() != "the disk is gone: EIO" {
				t.Errorf("cause is %v, want the logged message and its error", cause)
			}
			if len(logged) != 1 || !strings.HasPrefix(logged[0], tc.level+" the disk is gone") || !strings.Contains(logged[0], "n 1") {
				t.Errorf("logged %q, want one line with the level, message and fields", logged)
			}
		})
	}
}

func TestRepeatedWarningsOfEtcdAreLimited(t *testing.T) {
	logged := 0
	l := newLogger(func(string, string, []any) { logged++ }, nil)
	l.Info("hello")
	for range 100 {
		l.Warn("a voter is away")
	}
	if logged != logBurst {
		t.Errorf("logged %d times, want %d", logged, logBurst)
	}
	l.Warn(ignoredWarnings()[0])
	l.Warn("data-dir used by this member must be removed")
	if logged != logBurst {
		t.Error("a warning that should be ignored was logged")
	}
}

func TestEtcdStillLogsRefusalOfWipedVoter(t *testing.T) {
	checkRefusal(t, explainStartError(errors.New("member 248ebb5445857a5a has already been bootstrapped"), "a"), wrongDirectoryError("a").Error())
	if err := explainStartError(errors.New("EIO"), "a"); err.Error() != "etcd does not start: EIO" {
		t.Error(err)
	}
}

func TestPanicOfARemovedVoterCountsAsItsRemoval(t *testing.T) {
	cause := make(chan error)
	logger := newLogger(func(string, string, []any) {}, func(err error) { cause <- err })
	go membership.NewCluster(logger).IsLocalMemberLearner() // as etcd's status call does
	if err := <-cause; !errors.Is(err, errNotMember) {
		t.Errorf("got %v, want %v", err, errNotMember)
	}
}
