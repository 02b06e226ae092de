package register

import (
	"errors"
	"fmt"
	"time"
)

// These errors describe why an operation failed. Functions that return them may wrap them with context. The HTTP API
// recognizes them with errors.Is and errors.As, and has a status for each.
var (
	// ErrPrecondition: the condition that came with the operation does not hold; nothing was changed.
	ErrPrecondition = errors.New("the condition does not hold")
	// ErrFull: the disk is full, or short of inodes; nothing was written.
	ErrFull = errors.New("the disk is full")
	// ErrFailed: a sync or write of the store failed. The store takes no more writes until the node restarts.
	ErrFailed = errors.New("the store takes no writes because its disk failed")
	// ErrStateUnknown: a write of the key was in progress when the disk failed. The key's state on this node is unknown
	// until the node restarts. An error that wraps ErrStateUnknown also wraps ErrFailed.
	ErrStateUnknown = errors.New("a write of the key was interrupted when the disk failed")
	// ErrHung: the disk has stopped answering. The node serves nothing from it until it answers again.
	ErrHung = errors.New("the node's disk does not answer")
	// ErrClock: the node's clock is more than MaxAhead ahead of another node's; nothing was started.
	ErrClock = errors.New("the node's clock is too far ahead of another node's")
	// ErrOverload: too many operations are in progress; nothing was started.
	ErrOverload = errors.New("too many operations are under way")
	// ErrNoBytes: a replica lacks the bytes of a record's value, and none of the replicas in Message.Sources supplied
	// them.
	ErrNoBytes = errors.New("the replica does not have the value's bytes")
	// ErrUnreachable: the node cannot be reached now; nothing was started there.
	ErrUnreachable = errors.New("the node cannot be reached")
	// ErrInterrupted: a value stopped arriving from another node, and no other replica could continue.
	ErrInterrupted = errors.New("no replica could send the value")
	// ErrStopped: the node is shutting down; nothing was started.
	ErrStopped = errors.New("the node is shutting down")
)

// A NotReadyError says that the node does not serve keys yet; nothing was started.
type NotReadyError struct {
	Why string
}

func (e *NotReadyError) Error() string { return "this node is not serving requests yet: " + e.Why }

// An UnknownError says that a write was started but its outcome is unknown. It may have been applied, or may be applied
// later.
type UnknownError struct {
	Cause error
}

func (e *UnknownError) Error() string {
	return fmt.Sprintf("outcome unknown: %v; %s", e.Cause, RetryAdvice)
}

// RetryAdvice tells a client what to do about a write whose outcome is unknown. Reading the key is not enough, because
// the write can land after that read.
const RetryAdvice = "the write may still land, even after a read: repeat it with the same If-Match or If-None-Match until the answer is definite"

func (e *UnknownError) Unwrap() error { return e.Cause }

// A QuorumError says that too few replicas answered; nothing was written.
type QuorumError struct {
	Partition  int
	Answered   int
	Replicas   int
	Damaged    int    // replicas that did not answer because their copies are damaged; 0 if not counted
	Detail     string // which replicas did not answer, and why; set by package coordinator; may be empty
	RetryAfter time.Duration
	Cause      error // error of the replica that failed last; may be nil
}

func (e *QuorumError) Error() string {
	s := fmt.Sprintf("no quorum for partition %d: %d of %d replicas answered", e.Partition, e.Answered, e.Replicas)
	if e.Detail != "" {
		return s + " (" + e.Detail + "); nothing was written"
	}
	s += "; nothing was written"
	if e.Cause != nil {
		s += ": " + e.Cause.Error()
	}
	return s
}

func (e *QuorumError) Unwrap() error { return e.Cause }

// OnlyDamage reports whether there would have been a quorum had no copy been damaged.
func (e *QuorumError) OnlyDamage() bool { return e.Damaged > 0 && e.Answered+e.Damaged > e.Replicas/2 }

// A DamageError says that this replica's copy of a key cannot be trusted. The replica answers neither with a value nor
// with 'absent'.
type DamageError struct {
	Where string // the file, for the operator
	What  string // what is wrong with the file
}

func (e *DamageError) Error() string { return fmt.Sprintf("damaged copy: %s: %s", e.Where, e.What) }

// A NotWrittenError says that a replica did not store a record: none of it was written there, and none will be.
type NotWrittenError struct {
	Cause error
}

func (e *NotWrittenError) Error() string { return e.Cause.Error() + "; nothing was written" }

func (e *NotWrittenError) Unwrap() error { return e.Cause }

// ErrPurgesBehind is the ErrOverload of a node whose tombstones come faster than they are purged.
var ErrPurgesBehind = fmt.Errorf("%w: keys are deleted faster than their tombstones can be purged", ErrOverload)

// IsOnlyDamage reports whether a read failed although all replicas answered, because their copies are damaged.
func IsOnlyDamage(err error) bool {
	_, damaged := errors.AsType[*DamageError](err)
	if q, ok := errors.AsType[*QuorumError](err); ok {
		return (damaged || q.Damaged > 0) && q.Answered+q.Damaged == q.Replicas
	}
	return damaged
}
