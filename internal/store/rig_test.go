package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/disktest"
)

// A rig is a store on a simulated disk that the test advances step by step. Most tests use it with the single key "k".
type rig struct {
	*testing.T
	*Stepped
	disk *disktest.Disk
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, disk: disktest.New(rand.New(rand.NewPCG(1, 1)))}
	r.open()
	return r
}

func (r *rig) open() {
	r.Helper()
	d, err := OpenStepped(Config{FS: r.disk, Partitions: simPartitions, Locate: simLocate, CacheBytes: -1})
	if err != nil {
		r.Fatal(err)
	}
	r.Stepped = d
}

// killAndReopen simulates killing the process, and then reopens the store.
func (r *rig) killAndReopen() {
	r.disk = r.disk.Kill()
	r.open()
}

// put makes a record durable and writes its file.
func (r *rig) put(b register.Stamp, v register.Value) {
	r.Helper()
	err := errors.New("not durable yet")
	r.Put("k", 1, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: v}, func(e error) { err = e })
	run, _ := r.NextBatch()
	run()
	if err != nil {
		r.Fatal(err)
	}
	r.writeNextFile()
}

// writeNextFile writes the next pending key file.
func (r *rig) writeNextFile() {
	r.Helper()
	run, ok := r.NextFile()
	if !ok {
		r.Fatal("no key file is waiting to be written; want one")
	}
	run()
}

func (r *rig) checkpoint() {
	r.RequestCheckpoint()
	for run, ok := r.NextCheckpointStep(); ok; run, ok = r.NextCheckpointStep() {
		run()
	}
}

// runTask runs a task to completion, and writes the journal batches that the task queues.
func (r *rig) runTask(t *Task) {
	for t.Step() {
		if run, ok := r.NextBatch(); ok {
			run()
		}
	}
}

func (r *rig) stage(id register.Stamp, content string) register.Value {
	r.Helper()
	v, err := r.Stage(id, strings.NewReader(content))
	if err != nil {
		r.Fatal(err)
	}
	return v
}

// writeNow queues an item and immediately writes it to the journal.
func (r *rig) writeNow(ctx context.Context, it *item) error {
	it.done = make(chan error, 1)
	if _, err := r.s.enqueue(ctx, it); err != nil {
		return err
	}
	run, _ := r.NextBatch()
	run()
	return <-it.done
}

// putJournalOnly makes a record durable in the journal, but does not write its key file.
func (r *rig) putJournalOnly(k key.Key, n uint64) {
	b := register.Stamp{Time: register.Time(n), Node: 1}
	r.Put(k, 1, register.Record{Ballot: b, Version: b, Operation: b, Kind: register.Data, Value: register.Value{Inline: []byte("v"), Length: 1}}, func(error) {})
	run, _ := r.NextBatch()
	run()
}

// rotateSegment starts a checkpoint and stops after it has created a new segment.
func (r *rig) rotateSegment() {
	r.RequestCheckpoint()
	run, _ := r.NextCheckpointStep()
	run()
}
