package node

import (
	"context"

	"golang.org/x/sync/errgroup"
)

// tasks holds the node's background tasks. A task that was not started is nil.
type tasks struct {
	api       *task  // answers clients
	hub       *task  // wakes clients that wait for a change
	admin     *task  // takes commands that change the cluster
	peers     *task  // answers other nodes
	store     *task  // runs the store, the replica and the cluster's background work
	repair    *task  // repairs copies, and moves partitions
	onFailure func() // called when any task fails
}

// A task runs until it is stopped or its context ends.
type task struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the task has ended
	err    error         // the task's result; valid once the task has ended
}

// launch runs functions together as one task.
func (t *tasks) launch(ctx context.Context, run ...func(context.Context) error) *task {
	ctx, cancel := context.WithCancel(ctx)
	var g errgroup.Group
	for _, run := range run {
		g.Go(func() error {
			err := run(ctx)
			if err != nil {
				t.onFailure()
			}
			return err
		})
	}
	launched := &task{cancel: cancel, done: make(chan struct{})}
	go func() {
		launched.err = g.Wait()
		close(launched.done)
	}()
	return launched
}

// stop ends the task and waits for it.
func (t *task) stop() error {
	if t == nil {
		return nil
	}
	t.cancel()
	<-t.done
	return t.err
}
