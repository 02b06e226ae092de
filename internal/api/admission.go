package api

import (
	"errors"
	"fmt"
	"time"

	"github.com/estorajed/estorajed/internal/model/errcode"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/timing"
)

// A limit admits a request, or refuses it. It may wait. The request holds its slot until the response is written.
type limit func(x *exchange) error

// inFlight admits at most Limits.InFlight requests at a time.
func inFlight(x *exchange) error {
	x.server.keyRequests.Add(1)
	if !x.conn.Admit() {
		return errTooManyConnections
	}
	return x.acquire(&x.server.requests)
}

// While purges are busy, so many writes run at once, and further ones wait this long before they get 429.
const (
	slowedWrites       = 32
	slowedWriteTimeout = 250 * time.Millisecond
	slowedFor          = 5 * time.Second // afterwards; a short rest must not let a flood of writes in
)

// writeSlot is inFlight for a request that changes a key. While purges are busy, writes have a short queue of their own.
// Otherwise they would take all slots, and reads would wait for seconds behind writes that are refused in the end.
func writeSlot(x *exchange) error {
	if x.server.config.PurgesBusy() {
		x.server.slowedAt.Store(new(x.began))
	} else if at := x.server.slowedAt.Load(); at == nil || x.began.Sub(*at) > slowedFor {
		return inFlight(x)
	}
	x.server.keyRequests.Add(1)
	if !x.conn.Admit() {
		return errTooManyConnections
	}
	err := x.acquireWithin(&x.server.slowedWrites, slowedWriteTimeout)
	if errors.Is(err, register.ErrOverload) {
		return register.ErrPurgesBehind
	}
	return err
}

// lists admits at most Limits.Lists lists and Limits.Exports exports at a time. They take no slot from requests on keys.
func lists(x *exchange) error {
	if !x.conn.Admit() {
		return errTooManyConnections
	}
	if x.listing.format == FormatTar {
		return x.acquire(&x.server.exports)
	}
	return x.acquire(&x.server.lists)
}

// polls admits at most Limits.Polls long polls at a time. They take no slot from other requests.
func polls(x *exchange) error { return x.admitWaiter(&x.server.polls, "long polls") }

// streams admits at most Limits.Streams streams of changes at a time.
func streams(x *exchange) error { return x.admitWaiter(&x.server.streams, "streams") }

func (x *exchange) admitWaiter(sem *semaphore, what string) error {
	if !x.conn.Admit() {
		return errTooManyConnections
	}
	err := x.acquire(sem)
	if errors.Is(err, register.ErrOverload) {
		return new(refusal(tryAgain(errcode.Overloaded, retrySoon, fmt.Sprintf("this node holds %d %s, which is its limit; nothing was begun", cap(*sem), what)).orElsewhere()))
	}
	return err
}

// errTooManyConnections refuses a request whose connection is needed for probes and scrapes.
var errTooManyConnections = new(refusal(tryAgain(errcode.Overloaded, retrySoon, "too many connections are open; nothing was begun").orElsewhere()))

// noLimit admits every request. It is for cheap answers, which must also come while the node is overloaded.
func noLimit(*exchange) error { return nil }

// A semaphore limits how many requests are in progress at the same time. A request takes a slot by sending to the
// channel.
type semaphore chan struct{}

// acquire waits for a slot in sem, and then frees any slot that the request held in another semaphore. If no slot
// becomes free within AdmitTimeout, acquire refuses the request.
//
// Waiting before a refusal slows down clients that retry immediately. Refusing costs nearly as much as serving, so such
// clients could otherwise keep the server busy with nothing but refusals.
//
// Only a few refusals run at a time. Without that limit, thousands of clients that arrived together would all be
// refused simultaneously. That burst would occupy the processor and delay heartbeats, until other nodes considered this
// node dead. Each refused request therefore holds a slot in Server.refusals until its response is written. While a
// request waits to be refused, a slot in sem may become free. The request is then admitted after all.
//
// Clients without a token get at most half of the slots that a client can hold for long.
func (x *exchange) acquire(sem *semaphore) error {
	return x.acquireWithin(sem, x.server.limits.AdmitTimeout)
}

func (x *exchange) acquireWithin(sem *semaphore, timeout time.Duration) error {
	if x.isAnonymous && sem != &x.server.requests && 2*len(*sem) >= cap(*sem) {
		return register.ErrOverload
	}
	select {
	case *sem <- struct{}{}:
		x.setSlot(sem)
		return nil
	default:
	}
	defer timing.Begin(x.ctx).End(timing.Queue)
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	var refusals semaphore // a nil channel disables its select case; set when AdmitTimeout expires
	for {
		select {
		case *sem <- struct{}{}:
			x.setSlot(sem)
			return nil
		case <-timer.C:
			refusals = x.server.refusals
		case refusals <- struct{}{}:
			x.setSlot(&x.server.refusals)
			return register.ErrOverload
		case <-x.ctx.Done():
			return x.ctx.Err()
		}
	}
}

// setSlot frees the request's previous slot and records the new one.
func (x *exchange) setSlot(sem *semaphore) {
	x.release()
	x.slot.Store(sem)
}

// release frees the request's slot.
func (x *exchange) release() {
	if sem := x.slot.Swap(nil); sem != nil {
		<-*sem
	}
}

// Stalled frees the request's slot in Server.requests or Server.lists, so that a stalled client blocks no others. A
// request for a long value, or an export, holds a slot in another semaphore, and keeps that slot.
func (x *exchange) Stalled() {
	for _, sem := range [...]*semaphore{&x.server.requests, &x.server.slowedWrites, &x.server.lists} {
		if x.slot.CompareAndSwap(sem, nil) {
			<-*sem
		}
	}
}

// acquireList moves a request on a key to the lists semaphore, once it turns out to need a list.
func (x *exchange) acquireList() error {
	x.release() // holding the old slot while waiting would block short requests
	return x.acquire(&x.server.lists)
}

// resumeList waits for a new slot if the list has lost its slot in a stall. It is too late to refuse the request.
func (x *exchange) resumeList() error {
	if x.slot.Load() != nil {
		return nil
	}
	select {
	case x.server.lists <- struct{}{}:
		x.setSlot(&x.server.lists)
		return nil
	case <-x.ctx.Done():
		return x.ctx.Err()
	}
}

// acquireTransfer moves a request to the transfers semaphore if the value's length is unknown or exceeds
// register.InlineMax, the size limit for short values. Such requests have a separate limit, because their duration
// depends on the client's bandwidth.
func (x *exchange) acquireTransfer(length int64) error {
	if 0 <= length && length <= register.InlineMax || x.slot.Load() == &x.server.transfers || x.slot.Load() == &x.server.pollTransfers {
		return nil
	}
	x.release() // holding the old slot while waiting would block short requests
	return x.acquire(&x.server.transfers)
}
