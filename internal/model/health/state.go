// Package health judges a node and its cluster, and puts the judgement into words. It does no I/O.
//
// Judge turns the facts of one node into its state. Each node sends the result to the others, as a Report. From the
// reports, a Cluster derives the Verdict, the outlook, the answer to 'plan stop', and the forecast of a change. Probes,
// gauges, the status and the page all show these results, so they cannot disagree.
//
// The reports also show symptoms and dropouts, which a History keeps. Diagnose turns those that last or recur into
// Faults, each of which names a half-broken node. No fault changes a quorum. Package overview turns all into findings.
package health

import (
	"errors"
	"fmt"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A State says what a node does. Its text is sent to peers, and shown in JSON and in metrics.
type State string

// The states that a node reports of itself.
const (
	Starting   State = "starting"
	Serving    State = "serving"
	ReadOnly   State = "read_only" // the disk has failed
	Draining   State = "draining"  // the node is about to stop
	Stopping   State = "stopping"
	DiskHung   State = "disk_hung"
	ClockAhead State = "clock_ahead"
)

// The states that only others report of a node.
const (
	Down    State = "down"
	Unknown State = "unknown"
)

// States returns the states that a node reports of itself.
func States() []State {
	return []State{Starting, Serving, ReadOnly, Draining, Stopping, DiskHung, ClockAhead}
}

// UnfitCause says why a node in this state answers for none of its copies. It returns "" for other states.
func (s State) UnfitCause() string {
	switch s {
	case DiskHung:
		return "disk does not answer"
	case ClockAhead:
		return "clock is too far ahead"
	}
	return ""
}

// Facts is what a node has observed of itself.
type Facts struct {
	Phase         State  // of its life cycle: Starting, Serving, Draining or Stopping
	Waiting       string // what it needs in the phase Starting
	Unfit         error  // register.ErrHung or register.ErrClock, if its replica refuses all requests
	Failed        error  // why its store takes no more writes
	OldTable      error  // why it cannot adopt the ring table that others use
	Full          bool   // its disk lacks room even for the ceiling that each write needs
	RoomElsewhere bool   // another node is ready, and has room
}

// A Fitness says what a node can do.
type Fitness struct {
	State    State
	NotReady string // why a balancer should send it no requests; "" if it is ready
	NoWrites string // why it refuses all writes of its clients; "" if it takes them
}

// Ready reports whether a balancer should send the node requests.
func (f Fitness) Ready() bool { return f.NotReady == "" }

// ClockAdvice is the remedy for the state ClockAhead.
const ClockAdvice = "correct the clock that is wrong; this node returns once it reaches all other members, or else after a restart"

// Judge decides whether a node is fit. Of several faults, it names the worst.
func Judge(f Facts) Fitness {
	fit := Fitness{State: Serving}
	switch {
	case errors.Is(f.Unfit, register.ErrHung):
		fit = Fitness{DiskHung, fmt.Sprintf("%v; the node returns by itself when the disk answers", f.Unfit), "its " + DiskHung.UnfitCause()}
	case f.Unfit != nil:
		fit = Fitness{ClockAhead, fmt.Sprintf("%v: %s", f.Unfit, ClockAdvice), "its " + ClockAhead.UnfitCause()}
	case f.Failed != nil:
		const advice = "move this data directory to a healthy disk and start the node there; meanwhile the other nodes continue without this one"
		fit = Fitness{ReadOnly, fmt.Sprintf("%v: %v; %s", register.ErrFailed, f.Failed, advice), "its disk has failed"}
	case f.Full:
		fit.NoWrites = "its disk is so full that it cannot begin a write"
		if f.RoomElsewhere { // otherwise the node stays in the rotation, because it still serves reads
			fit.NotReady = "the disk is so full that this node cannot begin a write; it returns by itself when disk space is free"
		}
	}
	switch {
	case fit.State == DiskHung: // it also holds up a start and a stop
	case f.Phase == Starting:
		fit.NotReady = f.Waiting
	case f.Phase != Serving:
		fit.NotReady = "the node is draining"
	case f.OldTable != nil:
		fit.NotReady = f.OldTable.Error()
	}
	if f.Phase != Serving {
		fit.State = f.Phase
	}
	return fit
}
