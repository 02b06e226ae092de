package virtual

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/cli/archive"
	httpclient "github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// A job is one run of a command: a restore to a time, or an import.
type job struct {
	archive.Job
	interval
	at       time.Duration
	imports  map[string]number // nil for a restore
	err      error
	problems map[string]string // by key; "" stands for the job as a whole
	changes  []string
}

func (j *job) String() string {
	if j.imports != nil {
		return fmt.Sprint("the import at ", j.interval)
	}
	return fmt.Sprintf("the restore at %v to %v", j.interval, j.at.Round(ms))
}

// complete reports whether the job claims to have handled each key that it has not named.
func (j *job) complete() bool { return j.err == nil && j.problems[""] == "" }

func (j *job) succeeded() bool { return j.err == nil && len(j.problems) == 0 }

// pool knows only the balancer. A pool that chooses among nodes holds a mutex meanwhile, which stops the bubble's time.
func (b balancer) pool() *httpclient.Pool {
	return httpclient.NewPool(httpclient.PoolConfig{Clients: []httpclient.Client{b.client()}, Patience: 10 * time.Second})
}

// run runs a command for the keys with a prefix.
func (b balancer) run(j *job, prefix string, command func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	b.job, j.problems = j, map[string]string{}
	j.Pool, j.Prefix = b.pool(), prefix
	j.Problem = func(name, why string) { j.problems[name] = why }
	j.Changed = func(_, how string) { j.changes = append(j.changes, how) }
	j.from = b.now()
	j.err = command(ctx)
	j.to = b.now()
}

// runTwice runs a command, repeats it if it has changed keys without a problem, and leaves both runs to the judge.
func (b balancer) runTwice(name, prefix string, newJob func() *job, command func(context.Context, *job) error) (first *job) {
	for range 2 {
		j := newJob()
		b.run(j, prefix, func(ctx context.Context) error { return command(ctx, j) })
		b.journal.Lock()
		b.jobs = append(b.jobs, j)
		b.journal.Unlock()
		if first != nil && j.succeeded() && len(j.changes) == 0 {
			b.counts.inc(name + " repeated without a write")
		}
		if first = cmp.Or(first, j); !j.succeeded() || len(j.changes) == 0 {
			break
		}
	}
	return first
}

// restoreSomething returns a folder to a time within the last seconds.
func (b balancer) restoreSomething() {
	at := max(b.started, b.now()-b.rng.duration(pick(b.rng, time.Second, 5*time.Second)))
	deleteNewer := b.rng.chance(700)
	j := b.runTwice("restores", pick(b.rng, appFolder, dataFolder), func() *job { return &job{at: at} }, func(ctx context.Context, j *job) error {
		j.DeleteNewer = deleteNewer
		return j.Restore(ctx, b.began.Add(at), func(int64, time.Time) error { return nil })
	})
	switch {
	case j.succeeded() && j.Progress.Keys.Load() > 0:
		b.counts.inc("restores that change keys without a problem")
		for _, how := range j.changes {
			b.counts.inc("restores: " + how)
		}
	case j.complete() && !j.succeeded():
		b.counts.inc("restores that name a key")
	}
}

// importBackup imports new values of two keys with -overwrite.
func (b balancer) importBackup() {
	b.sleep(b.rng.duration(3 * time.Second))
	values := map[string]number{dataKeys[0]: b.newNumber(), dataKeys[1]: b.newNumber()}
	var backup bytes.Buffer
	w, err := tarfile.NewWriter(&backup, tarfile.Begin{Time: time.Now()})
	for _, k := range dataKeys[:2] {
		text := values[k].text()
		e := tarfile.Entry{Key: k, Size: int64(len(text)), Time: time.Now(), Exported: true, Type: values[k].contentType(), Sum: xxhash.Sum64String(text)}
		err = cmp.Or(err, w.Add(e, strings.NewReader(text)))
	}
	if err = cmp.Or(err, w.Close(false)); err != nil {
		b.fail("the backup cannot be written: %v", err)
	}
	j := b.runTwice("imports", dataFolder, func() *job { return &job{imports: values} }, func(ctx context.Context, j *job) error {
		tar, err := archive.OpenTar(ctx, bytes.NewReader(backup.Bytes()))
		if err != nil {
			return err
		}
		return j.Import(ctx, tar, true)
	})
	if j.succeeded() && len(j.changes) > 0 {
		b.counts.inc("imports that change keys")
	}
}

// destroySomething destroys one of a key's latest versions, while writes of that key are under way. Their nodes may
// freeze meanwhile, so that the destroy overtakes them. Now and then it destroys all earlier versions instead.
func (b balancer) destroySomething() {
	b.sleep(b.rng.duration(time.Second))
	j, k := &job{}, pick(b.rng, dataKeys...)
	b.run(j, k, func(ctx context.Context) error {
		h, err := j.Pool.History(ctx, k)
		history := h.Versions
		if err != nil || len(history) == 0 {
			return err
		}
		var writes sync.WaitGroup
		defer writes.Wait()
		for range b.rng.intN(3) {
			writer := b
			writer.to = b.anyMember()
			writes.Go(func() { writer.change(k) })
			if b.sleep(b.rng.duration(2 * b.profile.maxDelay)); b.rng.chance(500) {
				writer.to.freeze(b.rng.duration(100 * b.profile.maxDelay))
			}
		}
		if b.rng.chance(100) {
			b.counts.inc("destroys of a prefix")
			return j.Destroy(ctx, false, func(int64, int64) error { return nil })
		}
		return j.DestroyVersion(ctx, k, history[max(0, len(history)-pick(b.rng, 1, 1, 2, 3))].ETag)
	})
}
