package client

import (
	"context"
	"fmt"
	"io"
	"sync/atomic"
	"time"
)

// A watchdog enforces a Client's Timeout and Silence on one request.
type watchdog struct {
	cancel    context.CancelFunc
	silence   time.Duration
	timer     *time.Timer // nil without a Silence; runs only while the caller waits for the server
	expired   atomic.Bool
	responded atomic.Bool
}

func (c Client) watch(ctx context.Context) (context.Context, *watchdog) {
	w := &watchdog{cancel: func() {}, silence: c.Silence}
	if c.Timeout > 0 {
		ctx, w.cancel = context.WithTimeout(ctx, c.Timeout)
	} else if c.Silence > 0 {
		ctx, w.cancel = context.WithCancel(ctx)
	}
	if c.Silence > 0 {
		w.timer = time.AfterFunc(c.Silence, func() {
			w.expired.Store(true)
			w.cancel()
		})
	}
	return ctx, w
}

func (w *watchdog) start() {
	if w.timer != nil {
		w.timer.Reset(w.silence)
	}
}

func (w *watchdog) stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

// answered ends the wait for the response's header. An upload that goes on after it no longer starts the timer.
func (w *watchdog) answered() {
	w.responded.Store(true)
	w.stop()
}

func (w *watchdog) close() {
	w.stop()
	w.cancel()
}

// explain replaces the error of a request that the watchdog has cancelled.
func (w *watchdog) explain(err error) error {
	if w.expired.Load() {
		return fmt.Errorf("it was silent for %v", w.silence)
	}
	return err
}

// An upload is a request's body. Each read shows that the server has taken the bytes before.
type upload struct {
	io.ReadCloser
	watchdog *watchdog
}

func (u upload) Read(p []byte) (int, error) {
	if !u.watchdog.responded.Load() {
		u.watchdog.start()
	}
	return u.ReadCloser.Read(p)
}
