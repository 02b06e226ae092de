// Package archive moves many keys at once: out of a cluster into a tar file or a folder, and back. It also compares a
// cluster with a backup, and deletes, restores or applies rules by prefix. key.go moves a single value.
// It uses only the public HTTP API, through package client.
//
// An error ends a job. Trouble with a single key does not: the job reports it through Job.Problem, and goes on.
//
// Memory is bounded. A long value waits in a temporary file (spool.go), and long lists of keys are sorted in temporary
// files (sorter.go). Package tarfile has the format.
package archive

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// Requests is how many requests an import or a delete keeps in flight.
const Requests = 32

// A Job is one run of a command. It must not be copied, or used twice.
type Job struct {
	Pool      *client.Pool
	Prefix    string            // selects the keys
	Selection tarfile.Selection // narrows Prefix further, for an export, an import or a comparison
	Into      string            // is put in front of the names in a backup, before Prefix selects
	// Problem is called for each key or file that the job could not handle, and with an empty name for the job as a
	// whole. Calls do not overlap.
	Problem     func(name, why string)
	Note        func(text string)      // is told what the user may not have meant; may be nil
	Changed     func(key, how string)  // is told of keys that are replaced or restored, or would be; may be nil
	Remark      func(key, text string) // is told of keys that are left out, or changed otherwise than one may expect; may be nil
	Sending     func(size int64)       // is called before Put or Copy sends its value; may be nil
	Links       Links
	CodePage    tarfile.CodePage
	Revive      bool // keys of a backup whose deadline has passed count as ordinary files
	DeleteNewer bool // a restore deletes the keys that were created later
	Progress    Progress
	// Within is set if the backup's export had a token that could read only some of the keys. It has their prefixes.
	Within []tarfile.Text
	Origin Origin // of the backup that was read

	mu       sync.Mutex      // serializes Problem, Note, Changed and Remark
	noted    map[string]bool // see noteMatch
	siblings []string
	doubted  atomic.Bool // the user was told what older nodes cannot promise
}

// An Origin says which export has made a backup. It is zero for an archive of ordinary files.
type Origin struct {
	Cluster  string
	Time     time.Time
	Selected bool // the export had only some prefixes or keys; exceptions do not count
}

// Progress counts what a job has done. It may be read while the job runs.
type Progress struct {
	Keys, Bytes atomic.Int64 // exported, stored, found equal, or deleted
	Skipped     atomic.Int64 // keys that an import has kept with another value, or a delete found to be gone
	Unchanged   atomic.Int64 // keys that an import or a restore found to be as they should be
	Expired     atomic.Int64 // keys of a backup that were left out because their deadline has passed
	Locks       atomic.Int64 // locks of Terraform in a backup, which are left out
	Problems    atomic.Int64
	Done, Total atomic.Int64 // work, in any unit; Total is 0 while it is unknown
}

// keyWork is the work for a key besides its value, expressed in bytes. It only shapes the expected end.
const keyWork = 16 << 10

// ListWarning explains apitypes.ListWarningHeader.
const ListWarning = "keys may be missing, because all replicas of some keys had lost files"

var errChanged = errors.New("it changed while it was read")

func (j *Job) problem(name, why string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.Progress.Problems.Add(1)
	j.Problem(name, why)
}

func (j *Job) remark(k, text string) {
	if j.Remark != nil {
		j.mu.Lock()
		defer j.mu.Unlock()
		j.Remark(k, text)
	}
}

func (j *Job) leaveOutExpired(k string) {
	j.Progress.Expired.Add(1)
	j.remark(k, "left out: its deadline has passed")
}

func (j *Job) count(size int64) {
	j.Progress.Keys.Add(1)
	j.Progress.Bytes.Add(size)
}

// Estimate sets Progress.Total for an export, by listing its keys. It may run beside the export. A failure only leaves
// the total unknown.
func (j *Job) Estimate(ctx context.Context) {
	var total int64
	_, err := j.Pool.List(ctx, client.ListQuery{Prefix: j.Prefix}, func(e apitypes.ListEntry) error {
		if j.selects(e.Key) {
			total += keyWork + sizeOf(e)
		}
		return nil
	})
	if err == nil {
		j.Progress.Total.Store(total)
	}
}

func sizeOf(e apitypes.ListEntry) int64 {
	if e.Size == nil {
		return 0
	}
	return *e.Size
}

// A crew runs up to Requests tasks at a time. Tasks for the same key run one after the other, in their order.
type crew struct {
	group *errgroup.Group
	ctx   context.Context // ends with the first error

	mu      sync.Mutex
	running map[string]chan struct{} // by key; closed when the task has ended
}

func newCrew(ctx context.Context) *crew {
	c := &crew{running: map[string]chan struct{}{}}
	c.group, c.ctx = errgroup.WithContext(ctx)
	c.group.SetLimit(Requests)
	return c
}

// start runs the task, even if the crew has failed, so that the task can free what it holds. It returns an error if
// no further task should be started. Only one goroutine may call start.
func (c *crew) start(key string, task func(context.Context) error) error {
	c.mu.Lock()
	earlier := c.running[key]
	c.mu.Unlock()
	if earlier != nil {
		<-earlier
	}
	ended := make(chan struct{})
	c.mu.Lock()
	c.running[key] = ended
	c.mu.Unlock()
	c.group.Go(func() error {
		defer func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.running, key)
			close(ended)
		}()
		return task(c.ctx)
	})
	return context.Cause(c.ctx)
}

// wait waits for all tasks. It returns the first error of a task, or else err.
func (c *crew) wait(err error) error { return cmp.Or(c.group.Wait(), err) }
