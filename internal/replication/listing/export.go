package listing

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
)

const (
	// readAhead is how many keys an export reads before their turn. Only values up to register.InlineMax are read ahead,
	// so that takes at most 4 MiB.
	readAhead = 64
	// readAheadBusy applies while the node has clients. Their requests would otherwise queue behind a burst of reads.
	readAheadBusy = 4
	exportReaders = 16 // reads at a time; they hide the latency of disks and peers
)

// A ReadFunc returns a key's record and, if that has a value, its bytes. The caller closes them.
type ReadFunc func(ctx context.Context, k key.Key) (register.Record, io.ReadSeekCloser, error)

// ExportConfig has the dependencies of an Export. Its functions may run concurrently.
type ExportConfig struct {
	Cluster string                                               // the cluster's id
	Own     ReadFunc                                             // reads this node's copy, whatever its age; no record if the node holds none
	Read    ReadFunc                                             // a linearizable read
	List    func(context.Context, Query, func(Page) error) error // as Lister.List
	// Activity returns a number that changes whenever the node works for a client. Exports must not change it.
	Activity func() uint64
}

// A Value is a key's state at some moment of an export.
type Value struct {
	Key     key.Key
	Record  register.Record
	Body    io.Reader
	Damaged bool // too many copies are damaged for a read, so there is only the Key
}

// An Export adds the values to the pages of one list.
type Export struct {
	config ExportConfig
	pacer  pacer
}

// NewExport makes an Export; it starts nothing.
func NewExport(c ExportConfig) *Export {
	return &Export{config: c, pacer: pacer{activity: c.Activity}}
}

// Cluster returns the id of the cluster that is exported.
func (e *Export) Cluster() string { return e.config.Cluster }

// A fetch is the read of one key.
type fetch struct {
	item  *Item
	done  chan struct{} // receives when a reader has set the fields below
	value Value
	open  io.Closer // of value.Body, unless that is in memory
	err   error
}

// Values calls yield for each item that still has a value, in order. yield must not keep the value's Body. Errors: as
// for List.
func (e *Export) Values(ctx context.Context, items []Item, yield func(Value) error) error {
	ctx, cancel := context.WithCancel(ctx)
	window, queue := make([]fetch, min(readAhead, len(items))), make(chan *fetch, readAhead)
	var readers sync.WaitGroup
	defer func() {
		cancel()
		close(queue)
		readers.Wait()
		for i := range window {
			window[i].release()
		}
	}()
	for range min(exportReaders, len(items)) {
		readers.Go(func() {
			for f := range queue {
				e.fetch(ctx, f)
				f.done <- struct{}{}
			}
		})
	}
	for i, begun := 0, 0; i < len(items); i++ {
		ahead := readAhead
		if e.pacer.busy {
			ahead = readAheadBusy
		}
		for ; begun < min(i+ahead, len(items)); begun++ {
			f := &window[begun%len(window)]
			if *f = (fetch{item: &items[begun]}); f.item.Length <= register.InlineMax {
				f.done = make(chan struct{}, 1)
				queue <- f
			}
		}
		if err := e.deliver(ctx, &window[i%len(window)], yield); err != nil {
			return err
		}
	}
	return e.pacer.pause(ctx)
}

func (e *Export) deliver(ctx context.Context, f *fetch, yield func(Value) error) error {
	if f.done != nil {
		<-f.done
	} else { // opened ahead, a long value would hold a file or a peer's stream for as long as the client stalls
		e.fetch(ctx, f)
	}
	defer f.release()
	if f.err != nil || !f.value.Damaged && !f.value.Record.Present() {
		return f.err
	}
	if err := yield(f.value); err != nil {
		return err
	}
	return e.pacer.pause(ctx)
}

// fetch reads a key. The list has shown that the item's version was the key's state, so any copy of that version will do.
func (e *Export) fetch(ctx context.Context, f *fetch) {
	if f.err = ctx.Err(); f.err != nil {
		return
	}
	f.value.Key = f.item.Key
	if !f.item.Damaged && e.load(ctx, f, e.config.Own) == nil && f.value.Record.Present() && f.value.Record.Version == f.item.Version {
		return
	}
	f.release()
	if err := e.load(ctx, f, e.config.Read); register.IsOnlyDamage(err) {
		f.value = Value{Key: f.item.Key, Damaged: true}
	} else if err != nil {
		f.err = readFailure(err)
	} else if f.value.Record.Kind == register.None {
		f.value.Damaged, f.err = e.isStillListed(ctx, f.item)
	}
}

// isStillListed tells the two ways apart in which a listed key can have no record. It may have been deleted and purged
// since. Or its files are lost, and no scrub has noticed yet: then the indexes still show it.
func (e *Export) isStillListed(ctx context.Context, item *Item) (listed bool, _ error) {
	err := e.config.List(ctx, Query{Prefix: string(item.Key), Limit: 1}, func(p Page) error {
		for _, now := range p.Items {
			listed = now.Key == item.Key && (now.Damaged || now.Version == item.Version)
		}
		return nil
	})
	return listed, err
}

// load reads a record, and a short value with it. Damage in a short value is thus found while another copy can be used.
func (e *Export) load(ctx context.Context, f *fetch, read ReadFunc) error {
	rec, body, err := read(ctx, f.item.Key)
	if f.value.Record, f.value.Body = rec, nil; body == nil {
		return err
	}
	if err == nil && rec.Value.Length > register.InlineMax {
		f.value.Body, f.open = pacedReader{ctx, body, &e.pacer}, body
		return nil
	}
	defer body.Close()
	if err != nil {
		return err
	}
	value := rec.Value.Inline
	if int64(len(value)) != rec.Value.Length {
		value = make([]byte, rec.Value.Length)
		if _, err := io.ReadFull(body, value); err != nil {
			return fmt.Errorf("read a value to export it: %w", err)
		}
	}
	f.value.Body = bytes.NewReader(value)
	return nil
}

func (f *fetch) release() {
	if f.open != nil {
		f.open.Close()
		f.open = nil
	}
}
