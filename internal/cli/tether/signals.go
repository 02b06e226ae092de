package tether

import (
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	burst    = 80 * time.Millisecond  // repeats within this time are one signal
	patience = 500 * time.Millisecond // how long a sender may take to get from the caller to the other processes
	memory   = time.Second            // how long the caller may take to report a signal that the witness has had
)

var passedOn = []syscall.Signal{unix.SIGHUP, unix.SIGINT, unix.SIGQUIT, unix.SIGTERM, unix.SIGUSR1, unix.SIGUSR2}

// interruptIgnored is read before main asks for SIGINT, which hides how the program was started.
var interruptIgnored = signal.Ignored(unix.SIGINT)

// catchSignals catches the signals that are passed on. Those that are ignored, as under nohup, stay so for the command.
func catchSignals() chan os.Signal {
	signals := make(chan os.Signal, len(passedOn))
	for _, s := range passedOn {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	return signals
}

// A receiver is one of the processes that show whom a signal was sent to.
type receiver int

const (
	atCaller receiver = 1 << iota
	atWitness
	atGuard
)

// A delivery is what one sender has done with one signal.
type delivery struct {
	signal    syscall.Signal
	receivers receiver
	last, due time.Duration
}

// A sieve finds the signals that the caller got and the command did not. The zero value is ready for use.
type sieve struct {
	open []*delivery // oldest first
}

// add notes that a process got a signal.
func (s *sieve) add(signal syscall.Signal, at receiver, now time.Duration) {
	var d *delivery
	for _, earlier := range s.open {
		if earlier.signal == signal {
			d = earlier
		}
	}
	if d == nil || d.receivers&at != 0 && now-d.last > burst {
		d = &delivery{signal: signal, due: now + memory}
		s.open = append(s.open, d)
	}
	if at == atCaller && d.receivers&atCaller == 0 {
		d.due = now + patience
	}
	d.receivers, d.last = d.receivers|at, now
	if at == atWitness { // timeout signals its child, and then its group
		s.open = slices.DeleteFunc(s.open, func(e *delivery) bool { return e.signal == signal && e.receivers == atCaller })
	}
}

// sift returns the signals to pass on now. The command has those that all of peers got.
func (s *sieve) sift(peers receiver, now time.Duration) (missed []*delivery) {
	s.open = slices.DeleteFunc(s.open, func(d *delivery) bool {
		if now >= d.due && d.receivers&atCaller != 0 && d.receivers&peers != peers {
			missed = append(missed, d)
		}
		return now >= d.due
	})
	return missed
}
