package acceptance

import (
	"path"
	"sync"
	"testing"
	"time"
)

// nodesMax is how many nodes the parallel tests have together. Each node preallocates about 270 MB of disk, and too
// many starve each other of processor time.
const nodesMax = 9

var capacity = struct {
	*sync.Cond
	used   int
	byTest map[string]int
}{Cond: sync.NewCond(new(sync.Mutex)), byTest: map[string]int{}}

// reserveNodes waits until there is room for n more nodes, and keeps it until the test ends. A test that has nodes
// already does not wait, because two such tests could wait for each other.
func reserveNodes(t testing.TB, n int) {
	capacity.L.Lock()
	defer capacity.L.Unlock()
	began := time.Now()
	for capacity.used > 0 && capacity.used+n > nodesMax && !hasNodes(t.Name()) {
		capacity.Wait()
	}
	t.Logf("%s waited %.2f s for its nodes", t.Name(), time.Since(began).Seconds()) // .ci/cost reads this
	capacity.used += n
	capacity.byTest[t.Name()] += n
	t.Cleanup(func() {
		capacity.L.Lock()
		defer capacity.L.Unlock()
		capacity.used -= n
		capacity.byTest[t.Name()] -= n
		capacity.Broadcast()
	})
}

// hasNodes reports whether a test, or one of its parents, has reserved nodes.
func hasNodes(name string) bool {
	return name != "." && (capacity.byTest[name] > 0 || hasNodes(path.Dir(name)))
}
