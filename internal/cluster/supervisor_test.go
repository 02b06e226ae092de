package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"
)

func TestOnlyHarmlessFailuresAreRetryable(t *testing.T) {
	pathError := func(op string, errno syscall.Errno) error {
		return fmt.Errorf("failed to commit tx: %w", &fs.PathError{Op: op, Path: "db", Err: errno})
	}
	for _, tc := range []struct {
		name string
		err  error
		want bool
	}{
		{"a write to a full disk", pathError("write", syscall.ENOSPC), true},
		{"a write over the quota", pathError("write", syscall.EDQUOT), true},
		{"no inode for a file", pathError("open", syscall.ENOSPC), true},
		{"a file system that is read only", pathError("open", syscall.EROFS), true},
		{"an I/O error on a read", pathError("read", syscall.EIO), true},
		{"no descriptors left", pathError("open", syscall.EMFILE), true},
		{"a port that is taken", &net.OpError{Op: "listen", Err: os.NewSyscallError("bind", syscall.EADDRINUSE)}, true},
		{"a sync that failed", pathError("sync", syscall.EIO), false},
		{"a sync on a full disk", pathError("sync", syscall.ENOSPC), false},
		{"an I/O error that may come from a sync", fmt.Errorf("failed to save Raft hard state and entries: %w", syscall.EIO), false},
		{"a full disk error that may come from a sync", fmt.Errorf("failed to save: %w", syscall.ENOSPC), false},
		{"an I/O error on a write", pathError("write", syscall.EIO), false},
		{"a file that is gone", pathError("open", syscall.ENOENT), false},
		{"a damaged log", errors.New("failed to read WAL, cannot be repaired: wal: crc mismatch"), false},
		{"the text of ENOSPC without the errno", errors.New("no space left on device"), false},
		{"the loss of the membership", errors.New("etcd ended by itself"), false},
		{"a refusal", wrongDirectoryError("a"), false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if got := retryable(tc.err); got != tc.want {
				t.Errorf("retryable(%v) = %v", tc.err, got)
			}
		})
	}
}

// An eventLog records the events of a supervisor.
type eventLog struct {
	lines      []string
	supervisor *supervisor
	c          *Cluster
}

// newEventLog returns an event log whose supervisor calls the given functions instead of running etcd. Each start of
// etcd calls the next function, and the last function is repeated.
func newEventLog(t *testing.T, fakeRuns ...func(ctx context.Context, onStarted func()) failure) *eventLog {
	t.Helper()
	events := &eventLog{}
	logf := func(format string, args ...any) { events.lines = append(events.lines, fmt.Sprintf(format, args...)) }
	events.c = &Cluster{monitor: newVoterMonitor(nil), config: Config{Dir: t.TempDir(), Events: Events{
		Failed:            func(err error, next time.Duration) { logf("%v: again in %v", err, next) },
		FailedPermanently: func(err error) { logf("%v: over", err) },
		Recovered:         func(tries int) { logf("back after %d", tries) },
	}}}
	events.supervisor = newSupervisor(events.c, ports{})
	events.supervisor.reserved = nil
	events.c.supervisor.Store(events.supervisor)
	events.supervisor.runEtcd = func(ctx context.Context, onStarted func()) failure {
		run := fakeRuns[0]
		if len(fakeRuns) > 1 {
			fakeRuns = fakeRuns[1:]
		}
		return run(ctx, onStarted)
	}
	return events
}

// failToStart returns a fake etcd run that fails to start, with a retryable error.
func failToStart(message string) func(context.Context, func()) failure {
	return func(context.Context, func()) failure { return failure{errors.New(message), true} }
}

// runUntilCanceled is a fake etcd run that starts and keeps running until ctx is canceled.
func runUntilCanceled(ctx context.Context, onStarted func()) failure {
	onStarted()
	<-ctx.Done()
	return failure{}
}

// failAfter returns a fake etcd run that starts, and fails after d with a retryable error.
func failAfter(d time.Duration, message string) func(context.Context, func()) failure {
	return func(_ context.Context, onStarted func()) failure {
		onStarted()
		time.Sleep(d)
		return failure{errors.New(message), true}
	}
}

func TestSupervisorRestartsFailedEtcd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := newEventLog(t, failToStart("full"), failToStart("full"), failToStart("full"), failToStart("locked"), runUntilCanceled)
		began := time.Now()
		events.supervisor.start()
		events.supervisor.start() // a second call has no effect
		synctest.Wait()
		if s := events.c.Status(); s.Failed == nil || s.FailedPermanently || s.NextTry != restartWaitMin {
			t.Errorf("after the first failure, status is %+v; want a retry after restartWaitMin", s)
		}
		if msg := events.c.Status().Problem(); !strings.Contains(msg, "does not run (full)") || !strings.Contains(msg, "next try in 5s") {
			t.Errorf("Problem() = %q, want the cause and the time of the next try", msg)
		}
		time.Sleep((5 + 10 + 20 + 40) * time.Second)
		synctest.Wait()
		if s := events.c.Status(); s.Failed != nil || s.NextTry != 0 || s.Tries != 4 || s.Problem() != "" {
			t.Errorf("%v later, status is %+v; want a healthy etcd after 4 tries", time.Since(began), s)
		}
		events.supervisor.stop()
		want := []string{"full: again in 5s", "locked: again in 40s", "back after 4"}
		if !slices.Equal(events.lines, want) {
			t.Errorf("the events are %q, want %q", events.lines, want)
		}
	})
}

func TestRestartBackoffIsBoundedAndResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := newEventLog(t, failToStart("a"), failToStart("b"), failToStart("c"), failToStart("d"), failToStart("e"), failToStart("f"), failToStart("g"), failToStart("h"),
			failAfter(time.Minute, "i"), failAfter(restartWaitMax, "j"), runUntilCanceled)
		events.supervisor.start()
		time.Sleep(time.Hour)
		synctest.Wait()
		events.supervisor.stop()
		want := []string{
			"a: again in 5s", "b: again in 10s", "c: again in 20s", "d: again in 40s", "e: again in 1m20s", "f: again in 2m40s",
			"g: again in 5m0s", "h: again in 5m0s", "back after 8", "i: again in 5m0s", "back after 9", "j: again in 5s", "back after 1",
		}
		if !slices.Equal(events.lines, want) {
			t.Errorf("the events are %q, want %q", events.lines, want)
		}
	})
}

func TestSupervisorStopsAfterFinalFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := newEventLog(t, failToStart("full"), func(context.Context, func()) failure { return failure{err: errors.New("damaged")} })
		events.supervisor.start()
		<-events.supervisor.done
		if s := events.c.Status(); !s.FailedPermanently || s.NextTry != 0 || !strings.Contains(s.Problem(), "has failed (damaged)") || !strings.Contains(s.Problem(), "start the node again") {
			t.Errorf("status is %+v; want a final failure and the advice to restart the node", s)
		}
		if want := []string{"full: again in 5s", "damaged: over"}; !slices.Equal(events.lines, want) {
			t.Errorf("the events are %q, want %q", events.lines, want)
		}
	})
}

func TestStoppedSupervisorStartsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		events := newEventLog(t, failToStart("full"))
		events.supervisor.start()
		synctest.Wait()
		events.supervisor.stop()
		select {
		case <-events.supervisor.done:
		default:
			t.Error("the supervisor is still running after stop")
		}
		if got := events.c.Status().Tries; got != 0 {
			t.Errorf("etcd was restarted %d times, want 0", got)
		}
	})
}

// newSupervisorWithFiles returns a supervisor whose directory has files like those of etcd.
func newSupervisorWithFiles(t *testing.T) *supervisor {
	t.Helper()
	dir := t.TempDir()
	for _, name := range []string{walDir(dir), filepath.Dir(databaseFile(dir))} {
		if err := os.MkdirAll(name, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{filepath.Join(walDir(dir), "0-0.wal"), filepath.Join(walDir(dir), "0.tmp"), databaseFile(dir)} {
		if err := os.WriteFile(name, []byte("x"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return newSupervisor(&Cluster{monitor: newVoterMonitor(nil), config: Config{Dir: dir}}, ports{})
}

func TestSupervisorWaitsForLocksOfOldEtcd(t *testing.T) {
	for _, tc := range []struct {
		name string
		file func(dir string) string
		lock func(fd int) error
	}{
		{"write-ahead log", func(dir string) string { return filepath.Join(walDir(dir), "0-0.wal") }, lockWAL},
		{"preallocated log file", func(dir string) string { return filepath.Join(walDir(dir), "0.tmp") }, lockWAL},
		{"database", databaseFile, func(fd int) error { return unix.Flock(fd, unix.LOCK_EX) }},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newSupervisorWithFiles(t)
			if f := s.precheck(); f.err != nil {
				t.Fatal(f.err)
			}
			name := tc.file(s.cluster.config.Dir)
			file, err := os.OpenFile(name, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer file.Close()
			if err := tc.lock(int(file.Fd())); err != nil {
				t.Fatal(err)
			}
			s.lastErr = errors.New("the disk was full")
			f := s.precheck()
			if f.err == nil || !f.retryable || !strings.Contains(f.err.Error(), name) || !strings.Contains(f.err.Error(), "the disk was full") {
				t.Errorf("with a lock: %+v; want a retryable error that names the file and the earlier failure", f)
			}
			file.Close()
			if f := s.precheck(); f.err != nil {
				t.Errorf("without a lock: %+v; want no error", f)
			}
		})
	}
}

func TestFailedSyncWhileClosingIsFinal(t *testing.T) {
	s := newSupervisorWithFiles(t)
	full := &fs.PathError{Op: "write", Path: "db", Err: syscall.ENOSPC}
	s.lastErr, s.current = full, &server{state: serverState{err: full}, drainer: newDrainer(nil), down: make(chan struct{})}
	s.current.onFatal(full)
	if f := s.precheck(); f.err != nil {
		t.Errorf("after a second write to the full disk: %+v; want no error", f)
	}
	s.current.onFatal(fmt.Errorf("failed to close Raft storage: %w", syscall.EIO))
	if f := s.precheck(); f.err == nil || f.retryable || !errors.Is(f.err, syscall.EIO) || !errors.Is(f.err, full) {
		t.Errorf("after a sync that failed: %+v; want a final error that wraps both causes", f)
	}
}

func lockWAL(fd int) error { return tryLockWAL(uintptr(fd)) }

func TestSupervisorRefusesReplacedFiles(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(dir string) error
	}{
		{"the files were removed", func(dir string) error { return os.RemoveAll(filepath.Join(dir, "member")) }},
		{"a log file was added", func(dir string) error { return os.WriteFile(filepath.Join(walDir(dir), "1-1.wal"), nil, 0o600) }},
		{"a log file was replaced by a copy", func(dir string) error {
			name := filepath.Join(walDir(dir), "0-0.wal")
			return errors.Join(os.WriteFile(name+".old", []byte("x"), 0o600), os.Rename(name+".old", name))
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newSupervisorWithFiles(t)
			if err := tc.change(s.cluster.config.Dir); err != nil {
				t.Fatal(err)
			}
			if f := s.precheck(); f.err == nil || f.retryable || !strings.Contains(f.err.Error(), "are not those") {
				t.Errorf("precheck = %+v, want a final error about replaced files", f)
			}
		})
	}
}

func TestDatabaseSpaceIsPreallocated(t *testing.T) {
	s := newSupervisorWithFiles(t)
	name := databaseFile(s.cluster.config.Dir)
	preallocate(s.cluster.config.Dir)
	info, err := os.Stat(name)
	if err != nil || info.Size() != 1 {
		t.Errorf("the database's size after preallocation is %d (error %v), want 1", info.Size(), err)
	}
	if got := missingBytes(databaseReserveBytes, name); got != 0 {
		t.Errorf("%d bytes of the database's space are not allocated, want 0", got)
	}
}

// TestEndpointsChangeDuringFirstRequest calls SetEndpoints during a client's first request, so that the race detector
// can find a data race between the two.
func TestEndpointsChangeDuringFirstRequest(t *testing.T) {
	t.Parallel()
	for range 20 {
		client, err := newClient([]string{"http://127.0.0.1:1"}, nil, zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		var wg sync.WaitGroup
		wg.Go(func() {
			if _, err := client.Get(ctx, "key"); err == nil {
				t.Error("a request succeeded although no voter is running")
			}
		})
		for ctx.Err() == nil {
			client.SetEndpoints("http://127.0.0.1:1", "http://127.0.0.2:1")
		}
		wg.Wait()
		cancel()
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	}
}

// noMembers is an etcd with an empty member list.
type noMembers struct{ clientv3.Cluster }

func (noMembers) MemberList(context.Context, ...clientv3.OpOption) (*clientv3.MemberListResponse, error) {
	return &clientv3.MemberListResponse{}, nil
}

func TestUnreadableFilesAreNotReportedAsInUse(t *testing.T) {
	c := &Cluster{config: Config{Dir: t.TempDir()}}
	if err := os.WriteFile(filepath.Join(c.config.Dir, "member"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	err := c.stopVoting(t.Context(), &clientv3.Client{Cluster: noMembers{}}, &supervisor{})
	if !errors.Is(err, syscall.ENOTDIR) || strings.Contains(err.Error(), "in use") {
		t.Errorf("got %q, want only the error of reading the directory", err)
	}
}
