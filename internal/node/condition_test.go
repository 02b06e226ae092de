package node

import (
	"bytes"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
	"unsafe"

	"github.com/estorajed/estorajed/internal/testing/poll"
)

// The watchdog restarts a node whose Condition method does not return. For the watchdog to detect a deadlock, Condition
// must take every lock that requests need.
func TestConditionWaitsForLocks(t *testing.T) {
	s := startNode(t, config(t, t.TempDir())).waitReady()
	p := s.parts.Load()
	poll.UntilTrue(t, 20*time.Second, "etcd has started and the node serves", func() bool { return s.Condition() == "serving" })
	for lock, part := range map[string]any{
		"Coordinator.turns.mu": p.coord, "Replica.mu": p.replica, "Repairer.mu": p.repair, "Peers.mu": p.peers, "Store.mu": p.store,
	} {
		t.Run(lock, func(t *testing.T) {
			path := strings.Split(lock, ".")
			field := reflect.ValueOf(part).Elem()
			for _, name := range path[1:] {
				if field = reflect.Indirect(field).FieldByName(name); !field.IsValid() {
					t.Fatal("there is no such lock any more: correct this test")
				}
			}
			mu := reflect.NewAt(field.Type(), unsafe.Pointer(field.UnsafeAddr())).Interface().(sync.Locker)
			result := make(chan string, 1)
			mu.Lock()
			go func() { result <- s.Condition() }()
			func() {
				defer mu.Unlock() // also if the test fails, or the node could not stop
				poll.UntilTrue(t, 10*time.Second, "Condition blocks on the held lock", func() bool {
					return conditionHangs("(*" + path[0] + ").Status(")
				})
			}()
			if got := <-result; got != "serving" {
				t.Errorf("after the unlock, Condition() = %q, want serving", got)
			}
		})
	}
}

// conditionHangs reports whether a call of Condition is blocked on a lock inside the function funcName.
func conditionHangs(funcName string) bool {
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	for stack := range bytes.SplitSeq(stacks, []byte("\n\n")) {
		state, calls, _ := bytes.Cut(stack, []byte("\n"))
		if bytes.Contains(state, []byte("[sync.")) && bytes.Contains(calls, []byte(funcName)) && bytes.Contains(calls, []byte("(*Node).Condition(")) {
			return true
		}
	}
	return false
}
