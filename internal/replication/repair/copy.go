package repair

import (
	"errors"
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

const (
	surveysMax = 4 // maximum surveys of one key; a survey is repeated if it gets too old
	// surveyAgeMax is the maximum age of a survey whose result may still be sent. Receivers refuse results that are
	// older than register.PromiseWindow.
	surveyAgeMax = 2 * time.Second
)

var (
	errStaleEpoch     = errors.New("the ring is changing")
	errTooFewReplicas = errors.New("too few replicas answered")
	errRefused        = errors.New("the replica refused the update")
	errSurveyExpired  = errors.New("on every attempt, the replicas' answers expired before the update could be sent")
)

// A CopyRepair brings one replica's copy of a key up to date. It reads no clock and sends nothing. The caller gets each
// step from Step, carries it out, and reports the result. The comment on each CopyStep names the method to call.
//
// The repair starts with a survey, which asks the replicas for their state of the key. If the answers prove that Paxos
// has chosen a state, that state is sent to the lagging replica. If not, the key is settled: a new Paxos round chooses
// a state.
//
// A survey expires within seconds, because replicas refuse updates that are based on an old survey. Yet after the
// survey, the repair may have to wait longer than that for the rate limit to grant the value's bytes. If the survey
// expires during the wait, the repair keeps the granted bytes and surveys again. It can then send the state without
// waiting.
type CopyRepair struct {
	node    ring.NodeID // node whose copy is being repaired
	askLast ring.NodeID // replica to ask only if the others' answers are inconclusive; 0 if none

	survey    *register.Survey // nil if a new survey must be started
	surveys   int
	began     time.Time          // when the survey began
	requests  []register.Message // messages to send now
	deferred  []register.Message // messages to send if the first answers are inconclusive
	epoch     uint64             // epoch of the replica set
	stale     bool               // the replica set has changed
	unsettled bool               // the newest state is not known to be chosen

	update       register.Message // brings the copy up to date
	needsValue   bool             // the replica lacks the value's bytes
	reserved     int64            // bytes that the rate limit has granted
	value        []byte           // bytes of a short value, which travel with the record
	valueVersion register.Stamp   // version to which CopyRepair.value belongs

	result Result // empty until the repair has ended
	err    error
}

// CopyStep is what a CopyRepair has to do next.
type CopyStep uint8

const (
	BeginSurvey  CopyStep = iota // look up the replica set, get a timestamp, and call Begin
	AskReplicas                  // send Requests(), call Deliver for each answer, then call Asked
	SettleKey                    // settle the key in a Paxos round, and call Settled
	ReserveBytes                 // wait until the rate limit grants BytesToReserve() bytes, and call Reserved
	ReadValue                    // read the value from a replica in Update().Sources, and call SetValue
	SendUpdate                   // send Update(), and call Answered
	CopyDone
)

// NewCopyRepair starts the repair of a node's copy. The replica askLast is asked only if the others' answers are
// inconclusive. If askLast is 0, all replicas are asked at once.
func NewCopyRepair(node, askLast ring.NodeID) *CopyRepair {
	return &CopyRepair{node: node, askLast: askLast}
}

// Step returns what to do next.
func (c *CopyRepair) Step(now time.Time) CopyStep {
	switch {
	case c.result != "":
		return CopyDone
	case c.survey == nil:
		return BeginSurvey
	case len(c.requests) > 0:
		return AskReplicas
	case c.unsettled:
		return SettleKey
	case c.BytesToReserve() > 0:
		return ReserveBytes
	case now.Sub(c.began) > surveyAgeMax && c.surveys == surveysMax:
		c.Fail(errSurveyExpired)
		return CopyDone
	case now.Sub(c.began) > surveyAgeMax:
		c.survey = nil
		return BeginSurvey
	case c.needsValue && c.update.Record.Value.Length <= register.InlineMax && c.valueVersion != c.update.Record.Version:
		return ReadValue
	}
	return SendUpdate
}

// Begin starts a survey of the given replica set. The stamp marks the survey's start. It is later sent to the lagging
// replica, which can then tell how old the survey is. Step measures the survey's age from the argument "now". The
// caller must take "now" before generating the stamp, so that Step never underestimates the age.
func (c *CopyRepair) Begin(now time.Time, set ring.Set, stamp register.Stamp) {
	if !set.Holds(c.node) {
		c.result = Sound
		return
	}
	c.survey, c.began, c.epoch, c.stale = register.NewSurvey(set, stamp.Time), now, set.Epoch, false
	c.surveys++
	for _, m := range c.survey.Outbox() {
		if m.To == c.askLast {
			c.deferred = append(c.deferred, m)
			continue
		}
		c.requests = append(c.requests, m)
	}
	if len(c.requests) == 0 {
		c.requests, c.deferred = c.deferred, nil
	}
}

// Requests returns the messages to send now.
func (c *CopyRepair) Requests() []register.Message { return c.requests }

// Deliver records an answer. It reports whether a state is now known to be chosen, so that further answers are not
// needed.
func (c *CopyRepair) Deliver(from ring.NodeID, a register.Answer) (chosen bool) {
	c.stale = c.stale || a.Reply == register.Stale && a.Epoch > c.epoch // the replica knows a newer replica set
	c.survey.Deliver(from, a)
	verdict, _ := c.survey.Verdict()
	return verdict == ring.Won
}

// Asked evaluates the answers to Requests(). Call it when no more answers are expected.
func (c *CopyRepair) Asked() {
	verdict, _ := c.survey.Verdict()
	if verdict == ring.Won {
		c.deferred = nil
	}
	if c.requests, c.deferred = c.deferred, nil; len(c.requests) > 0 {
		return
	}
	switch {
	case c.stale:
		c.Fail(errStaleEpoch)
	case verdict == ring.Open:
		c.Fail(errTooFewReplicas)
	case verdict == ring.Lost:
		c.unsettled = true
	default:
		c.compare()
	}
}

// compare compares the copy with the chosen state. If that state is "no record", the copy gets no update.
//
// If the chosen state is "no record", the copy may still hold a tombstone that the other replicas have purged. Repair
// need not remove that tombstone. Either its replica has heard of the purge, or a survey that includes the replica
// finds the key unsettled.
func (c *CopyRepair) compare() {
	m, behind := c.survey.CatchUp(c.node)
	if !behind {
		c.result = Sound
		return
	}
	c.update, c.needsValue = m, m.Record.Present() && !slices.Contains(m.Sources, c.node)
}

// Settled records the outcome of the Paxos round.
func (c *CopyRepair) Settled(err error) {
	c.result = Settled
	if err != nil {
		c.result, c.err = Failed, err
	}
}

// BytesToReserve returns how many more bytes the caller must reserve from the rate limiter.
func (c *CopyRepair) BytesToReserve() int64 {
	if !c.needsValue {
		return 0
	}
	return max(c.update.Record.Value.Length-c.reserved, 0)
}

// Reserved notes that the rate limit has granted the bytes that BytesToReserve asked for.
func (c *CopyRepair) Reserved() { c.reserved += c.BytesToReserve() }

// SetValue supplies the bytes of a short value. The receiving replica fetches longer values itself.
func (c *CopyRepair) SetValue(value []byte) { c.value, c.valueVersion = value, c.update.Record.Version }

// Update returns the message that brings the copy up to date. Its Sources field lists the replicas that have the value.
func (c *CopyRepair) Update() register.Message {
	if c.needsValue && c.valueVersion == c.update.Record.Version {
		c.update.Record.Value.Inline = c.value
	}
	return c.update
}

// Answered records the replica's answer to Update.
func (c *CopyRepair) Answered(a register.Answer, err error) {
	switch {
	case err != nil:
		c.Fail(err)
	case a.Reply == register.Stale:
		c.Fail(errStaleEpoch)
	case a.Reply != register.Accepted:
		c.Fail(errRefused)
	default:
		c.result = Updated
	}
}

// Fail ends the repair with the error of a failed step. It does nothing if the repair has already ended.
func (c *CopyRepair) Fail(err error) {
	if c.result == "" {
		c.result, c.err = Failed, err
	}
}

// Result returns the outcome, and how many bytes were transferred.
func (c *CopyRepair) Result() (result Result, bytes int64, err error) {
	if c.result == Updated && c.needsValue {
		bytes = c.update.Record.Value.Length
	}
	return c.result, bytes, c.err
}
