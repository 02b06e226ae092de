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
)

// The watchdog restarts a node whose Condition method does not return. For the watchdog to detect a deadlock, Condition
// must take every lock that requests need.
func TestConditionWaitsForLocks(t *testing.T) {
	s := startNode(t, config(t, t.TempDir())).waitReady()
	p := s.parts.Load()
	for deadline := time.Now().Add(20 * time.Second); s.Condition() != "serving"; runtime.Gosched() { // etcd may still be starting
		if time.Now().After(deadline) {
			t.Fatalf("Condition() = %q, want serving", s.Condition())
		}
	}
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
			for deadline := time.Now().Add(10 * time.Second); !conditionHangs("(*" + path[0] + ").Status("); {
				if len(result) > 0 || time.Now().After(deadline) {
					t.Error("Condition did not block on the held lock")
					break
				}
			}
			mu.Unlock()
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
