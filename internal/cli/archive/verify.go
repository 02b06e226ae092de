package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// Check reads a backup, and checks that it is complete and intact. It asks no cluster.
func (j *Job) Check(ctx context.Context, b Backup) error {
	return j.summarize(ctx, b, func(e tarfile.Entry) error {
		j.count(e.Size)
		return nil
	})
}

// summarize checks a backup, and calls add with each key's entry, including its checksum.
func (j *Job) summarize(ctx context.Context, b Backup, add func(tarfile.Entry) error) error {
	buffer := make([]byte, 64<<10)
	s := &scan{job: j, refused: "in the backup: ", value: func(e tarfile.Entry, source io.Reader) (_ uint64, err error) {
		sum := xxhash.New()
		if e.Size, err = io.CopyBuffer(sum, source, buffer); err != nil {
			return 0, err
		}
		e.Sum = sum.Sum64()
		return e.Sum, add(e)
	}}
	defer s.close()
	if err := s.run(ctx, b); err != nil {
		return err
	}
	return s.replay(func(k string, target tarfile.Entry) error {
		target.Key = k
		return add(target)
	}, func(string) {})
}

// Verify checks a backup, and compares it with the cluster. Each difference is a problem. It compares only the keys
// that the export has covered.
func (j *Job) Verify(ctx context.Context, b Backup) error {
	q, overlaps := j.overlap(b.covers())
	if !overlaps {
		return fmt.Errorf("the backup has only keys that begin with %q, so none begins with %q", j.Into+b.covers().prefix, j.Prefix)
	}
	entries := newSorter(func(e *tarfile.Entry) string { return e.Key })
	defer entries.close()
	var work int64
	if err := j.summarize(ctx, b, func(e tarfile.Entry) error {
		work += keyWork + e.Size
		return entries.add(e)
	}); err != nil {
		return err
	}
	j.Progress.Done.Store(0)
	j.Progress.Total.Store(work)
	c := &comparison{Job: j, backup: entries.sorted(), exported: b.covers().selection}
	d := download{query: q, selection: j.Selection, begin: c.begin, value: c.compare}
	if err := d.run(ctx, j.Pool); err != nil {
		return err
	}
	if d.mayLackKeys {
		j.problem("", ListWarning)
	}
	return c.passMissing(func(string) bool { return true })
}

// FindExtra calls found with each key of the cluster that an import of the backup would not store. It reads no values
// from the cluster.
func (j *Job) FindExtra(ctx context.Context, b Backup, found func(key string)) error {
	keys := newSorter(func(k *string) string { return *k })
	defer keys.close()
	if err := j.summarize(ctx, b, func(e tarfile.Entry) error {
		if hasExpired(&e) && time.Since(e.Expires) > deadlineTolerance {
			return nil
		}
		return keys.add(e.Key)
	}); err != nil {
		return err
	}
	sorted := keys.sorted()
	saved, err := sorted.next()
	if err != nil {
		return err
	}
	notes, err := j.Pool.List(ctx, client.ListQuery{}, func(e apitypes.ListEntry) (err error) {
		for saved != nil && *saved < e.Key {
			if saved, err = sorted.next(); err != nil {
				return err
			}
		}
		if (saved == nil || *saved != e.Key) && e.Type != apitypes.LockType {
			found(e.Key)
		}
		return nil
	})
	switch {
	case notes.Narrowed:
		return errors.New("the token may not read all keys")
	case notes.MayLackKeys:
		return errors.New(ListWarning)
	}
	return err
}

// overlap returns the keys that both the job and the export select.
func (j *Job) overlap(x extent) (q client.ListQuery, overlaps bool) {
	if x.after != "" {
		q.After = j.Into + x.after
	}
	exported := j.Into + x.prefix
	q.Prefix = max(exported, j.Prefix) // the longer one, if one begins with the other
	return q, strings.HasPrefix(q.Prefix, min(exported, j.Prefix))
}

// A comparison merges the sorted entries of a backup with the cluster's.
type comparison struct {
	*Job
	backup   *cursor[tarfile.Entry]
	head     *tarfile.Entry // the backup's next key; nil at its end
	ahead    *tarfile.Entry // the entry after head
	exported tarfile.Selection
	// readable has the prefixes to which the comparison's own token is confined.
	readable []tarfile.Text
}

func (c *comparison) begin(b tarfile.Begin) error {
	c.readable = b.Within
	return c.advance()
}

// advance moves to the backup's next key. If an archive has a name twice, the last one counts, as with tar.
func (c *comparison) advance() (err error) {
	if c.head != nil {
		c.Progress.Done.Add(keyWork + c.head.Size)
	} else if c.ahead, err = c.backup.next(); err != nil {
		return err
	}
	for c.head = c.ahead; err == nil && c.ahead != nil && c.ahead.Key == c.head.Key; {
		c.head = c.ahead
		c.ahead, err = c.backup.next()
	}
	return err
}

func (c *comparison) passMissing(passed func(k string) bool) error {
	for c.head != nil && passed(c.head.Key) {
		switch {
		case hasExpired(c.head):
			c.leaveOutExpired(c.head.Key)
		case isWithin(c.readable, c.head.Key):
			c.problem(c.head.Key, "only in the backup")
		default:
			c.problem(c.head.Key, "not compared: the token may not read it")
		}
		if err := c.advance(); err != nil {
			return err
		}
	}
	return nil
}

func (c *comparison) compare(stored tarfile.Entry, value io.Reader) error {
	if _, err := io.Copy(io.Discard, value); err != nil { // this checks the bytes against stored.Sum
		return err
	}
	if err := c.passMissing(func(k string) bool { return k < stored.Key }); err != nil {
		return err
	}
	saved := c.head
	if saved == nil || saved.Key != stored.Key {
		name := strings.TrimPrefix(stored.Key, c.Into)
		if isWithin(c.Within, name) && c.exported.Has(name) && !hasExpired(&stored) && stored.Type != apitypes.LockType {
			c.problem(stored.Key, "only in the cluster")
		}
		return nil
	}
	switch {
	case stored.Damaged:
		c.problem(stored.Key, "damaged in the cluster")
	case stored.Size != saved.Size || stored.Sum != saved.Sum:
		c.problem(stored.Key, "the values differ")
	case saved.Exported && stored.Type != saved.Type:
		c.problem(stored.Key, fmt.Sprintf("the type is %q in the cluster, but %q in the backup", stored.Type, saved.Type))
	case saved.Exported && stored.Encoding != saved.Encoding:
		c.problem(stored.Key, fmt.Sprintf("the encoding is %q in the cluster, but %q in the backup", stored.Encoding, saved.Encoding))
	case saved.Exported && stored.Expires.Sub(saved.Expires).Abs() > deadlineTolerance:
		c.problem(stored.Key, fmt.Sprintf("it expires %s in the cluster, but %s in the backup", whenExpires(&stored), whenExpires(saved)))
	default:
		c.count(stored.Size)
	}
	return c.advance()
}
