package archive

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/estorajed/estorajed/internal/cli/client"
	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/tarfile"
)

// A sink takes the keys of an export, in ascending order. Close marks the backup as complete.
type sink interface {
	Add(e tarfile.Entry, value io.Reader) error
	Close(mayLackKeys bool) error
}

// Export writes the keys as an archive. After an error, the archive lacks its end.
func (j *Job) Export(ctx context.Context, out io.Writer) error {
	return j.export(ctx, func(begin tarfile.Begin) (sink, error) { return tarfile.NewWriter(out, begin) })
}

// ExportFolder writes the keys as files into a folder, which must be empty or absent.
func (j *Job) ExportFolder(ctx context.Context, path string) error {
	ignore, err := checkEmpty(path)
	if err != nil {
		return err
	}
	w := &folderWriter{ignore: ignore}
	defer w.release()
	return j.export(ctx, func(begin tarfile.Begin) (sink, error) { return w, w.open(path, begin) })
}

// export opens the sink only when a node has answered, so that a refused export leaves nothing behind.
func (j *Job) export(ctx context.Context, open func(tarfile.Begin) (sink, error)) error {
	var out sink
	d := download{query: client.ListQuery{Prefix: j.Prefix}, selection: j.Selection}
	d.begin = func(b tarfile.Begin) (err error) {
		j.Within, b.Selection = b.Within, j.Selection
		out, err = open(b)
		return err
	}
	d.value = func(e tarfile.Entry, source io.Reader) error {
		// Bytes in the sink cannot be taken back. If the stream is cut, the key comes again, perhaps with another value.
		value, err := newSpool(source, e.Size)
		if err != nil {
			return err
		}
		defer value.close()
		if err := out.Add(e, value.reader()); err != nil {
			return err
		}
		j.noteMatch(e.Key)
		j.Progress.Done.Add(keyWork + e.Size)
		if e.Damaged {
			j.problem(e.Key, "not exported: the cluster has no intact copy")
		} else {
			j.count(e.Size)
		}
		return nil
	}
	if err := d.run(ctx, j.Pool); err != nil {
		return err
	}
	if d.mayLackKeys {
		j.problem("", ListWarning)
	}
	j.noteUnmatched()
	return out.Close(d.mayLackKeys)
}

// A download reads a cluster's keys from the archives that its nodes stream. When a stream is cut, it asks for the rest.
type download struct {
	query     client.ListQuery
	selection tarfile.Selection         // at a key that it lacks, the download asks for the rest after the gap
	begin     func(tarfile.Begin) error // called once, before value
	// value is called for each key, in ascending order. If it returns an error of source, it is called again later.
	value       func(e tarfile.Entry, source io.Reader) error
	mayLackKeys bool

	first *tarfile.Begin
}

// errGap ends a stream that has come to keys that are not selected.
var errGap = errors.New("the following keys are not selected")

func (d *download) run(ctx context.Context, pool *client.Pool) error {
	for {
		err := pool.Retry(ctx, func(c client.Client, progressed func()) error {
			resp, err := c.OpenList(ctx, d.query, tarfile.MediaType)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			d.mayLackKeys = d.mayLackKeys || resp.Header.Get(apitypes.ListWarningHeader) != ""
			return d.read(c, resp.Body, progressed)
		})
		if err != errGap {
			return err
		}
	}
}

func (d *download) read(c client.Client, body io.Reader, progressed func()) error {
	r, err := tarfile.NewReader(body)
	if err != nil {
		return asCut(c, err)
	}
	if err := d.checkBegin(c, r.Begin); err != nil {
		return err
	}
	for {
		m, err := r.Next()
		if err == io.EOF {
			d.mayLackKeys = d.mayLackKeys || r.End.MayLackKeys
			return nil
		} else if err != nil {
			return asCut(c, err)
		}
		if m.Key <= d.query.After || !strings.HasPrefix(m.Key, d.query.Prefix) {
			return fmt.Errorf("%s sent the key %.200q, which was not asked for", c.URL(), m.Key)
		}
		if !d.selection.Has(m.Key) {
			progressed()
			after, more := skipFrom(d.selection, m.Key)
			if d.query.After = after; more {
				return errGap
			}
			return nil
		}
		if err := d.value(m.Entry, r); errors.Is(err, tarfile.ErrCut) || errors.Is(err, tarfile.ErrChecksum) {
			return c.CutShort(fmt.Errorf("%.200q: %w", m.Key, err))
		} else if err != nil {
			return err
		}
		d.query.After = m.Key
		progressed()
	}
}

// checkBegin makes sure that all streams come from one cluster. A cluster that was created anew at the same address
// would otherwise end the export early, and without an error.
func (d *download) checkBegin(c client.Client, b *tarfile.Begin) error {
	switch {
	case b == nil:
		return fmt.Errorf("%s sent a tar file that is no export of estorajed", c.URL())
	case d.first == nil:
		d.first = b
		return d.begin(*b)
	case b.Cluster != d.first.Cluster:
		return fmt.Errorf("%s now leads to another cluster", c.URL())
	}
	return nil
}

// asCut makes an error of the stream's content count as a lost connection, so that the rest is asked for again.
func asCut(c client.Client, err error) error {
	if _, lost := errors.AsType[*client.ConnectionError](err); lost {
		return err
	}
	return c.CutShort(err)
}
