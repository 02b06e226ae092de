package peer

import (
	"errors"
	"fmt"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// These functions convert the types of package register to messages and back. The decoders validate their input. They
// return either errMalformed or a value that package register can handle.

var errMalformed = errors.New("the message is malformed")

func malformed(detail string) error { return fmt.Errorf("%w: %s", errMalformed, detail) }

func decodeStamp(time uint64, node uint32) register.Stamp {
	return register.Stamp{Time: register.Time(time), Node: ring.NodeID(node)}
}

// encodeRecord encodes a record with its value. The result carries the value's bytes if they are in memory, and
// otherwise the ID under which the value was uploaded (its staging ID).
func encodeRecord(r *register.Record) *wire.Record {
	return &wire.Record{
		Fields: r.AppendFields(nil), Inline: r.Value.Inline,
		StageTime: uint64(r.Value.Stage.Time), StageNode: uint32(r.Value.Stage.Node),
	}
}

func decodeRecord(w *wire.Record) (*register.Record, error) {
	r, err := decodeFields(w.GetFields())
	if err != nil {
		return nil, err
	}
	if w.Inline != nil {
		if int64(len(w.Inline)) != r.Value.Length {
			return nil, malformed("a value's length differs from the length in its record")
		}
		r.Value.Inline = w.Inline
	}
	r.Value.Stage = decodeStamp(w.GetStageTime(), w.GetStageNode())
	return &r, nil
}

func decodeFields(b []byte) (register.Record, error) {
	r, rest, err := register.DecodeFields(b)
	if err != nil {
		return r, malformed(err.Error())
	}
	if len(rest) > 0 {
		return r, malformed("unexpected bytes after a record")
	}
	return r, nil
}

func encodeAsk(m *register.Message) *wire.Ask {
	a := &wire.Ask{
		Epoch: m.Epoch, Round: m.Round, Phase: uint32(m.Phase), Anew: m.Unconditional,
		BallotTime: uint64(m.Ballot.Time), BallotNode: uint32(m.Ballot.Node), Evidence: uint64(m.Evidence),
	}
	if m.Record != nil {
		a.Record = encodeRecord(m.Record)
	}
	if len(m.Sources) > 0 {
		a.Sources = make([]uint32, len(m.Sources))
		for i, node := range m.Sources {
			a.Sources[i] = uint32(node)
		}
	}
	return a
}

func decodeAsk(a *wire.Ask, to ring.NodeID) (m register.Message, err error) {
	m = register.Message{
		To: to, Epoch: a.GetEpoch(), Round: a.GetRound(), Phase: register.Phase(a.GetPhase()), Unconditional: a.GetAnew(),
		Ballot: decodeStamp(a.GetBallotTime(), a.GetBallotNode()), Evidence: register.Time(a.GetEvidence()),
	}
	if a.GetPhase() < uint32(register.Look) || a.GetPhase() > uint32(register.Purge) {
		return m, malformed("a message has an unknown phase")
	}
	if a.Record != nil {
		if m.Record, err = decodeRecord(a.Record); err != nil {
			return m, err
		}
	}
	if needsRecord := m.Phase == register.Accept || m.Phase == register.Learn; needsRecord != (m.Record != nil) {
		return m, malformed("accept and learn messages must carry a record, and other messages must not")
	}
	if len(a.GetSources()) > ring.NodesMax {
		return m, malformed("a message lists more source nodes than a cluster can have")
	}
	for _, node := range a.GetSources() {
		m.Sources = append(m.Sources, ring.NodeID(node))
	}
	return m, nil
}

// encodeAnswer encodes a replica's answer without the value's bytes or staging ID.
//
// The answer to a Look (a request for the replica's record) also omits the record's history and metadata. The exception
// is a Look in a survey, where repair compares all copies of a key. encodeAnswer recognizes an answer to a survey by
// its nonzero Clock.
func encodeAnswer(a *register.Answer) *wire.Answer {
	w := &wire.Answer{
		Reply: uint32(a.Reply), RestsTime: uint64(a.Bound.Time), RestsNode: uint32(a.Bound.Node), Epoch: a.Epoch,
		Floor: uint64(a.Floor), Proven: a.Proven, Damaged: a.Damaged, Clock: uint64(a.Clock),
	}
	if a.Record.Kind != register.None || !a.Record.Ballot.IsZero() {
		record := a.Record
		// Outside a survey, the sender of a Look only compares ballots. If the sender then reads the value, the full
		// record comes with it.
		if a.Reply == register.Shown && a.Clock == 0 {
			record.History, record.Metadata = nil, nil
		}
		w.Record = record.AppendFields(nil)
	}
	return w
}

func decodeAnswer(w *wire.Answer) (a register.Answer, err error) {
	a = register.Answer{
		Reply: register.Reply(w.GetReply()), Bound: decodeStamp(w.GetRestsTime(), w.GetRestsNode()), Epoch: w.GetEpoch(),
		Floor: register.Time(w.GetFloor()), Proven: w.GetProven(), Damaged: w.GetDamaged(), Clock: register.Time(w.GetClock()),
	}
	if w == nil || w.GetReply() < uint32(register.Refused) || w.GetReply() > uint32(register.Accepted) {
		return a, malformed("an answer has an unknown kind")
	}
	if len(w.GetRecord()) > 0 {
		a.Record, err = decodeFields(w.GetRecord())
	}
	return a, err
}

// encodeOrder encodes a write that is forwarded to a coordinator. wantStart is the coordinator's incarnation number
// (its count of starts), as known to the sender. A coordinator that has restarted since then has a higher number, and
// refuses the write. The put or delete itself is encoded as a record without a ballot.
func encodeOrder(o *register.Order, wantStart uint64) *wire.Order {
	return &wire.Order{
		Start: wantStart, Clock: uint64(o.Clock), LastTime: uint64(o.Assignment.MaxBallot.Time), LastNode: uint32(o.Assignment.MaxBallot.Node), Taker: o.Assignment.SentBefore,
		Change: encodeRecord(&register.Record{
			Operation: o.Assignment.Operation, Kind: o.Change.Kind, Metadata: o.Change.Metadata, Value: o.Value,
		}),
		IfMatch: encodeTags(&o.Change.Condition.IfMatch), IfNoneMatch: encodeTags(&o.Change.Condition.IfNoneMatch),
	}
}

func decodeOrder(w *wire.Order) (o register.Order, err error) {
	r, err := decodeRecord(w.GetChange())
	if err != nil {
		return o, err
	}
	if r.Kind == register.None {
		return o, malformed("a forwarded write is neither a put nor a delete")
	}
	o = register.Order{
		Assignment: register.Assignment{Operation: r.Operation, MaxBallot: decodeStamp(w.GetLastTime(), w.GetLastNode()), SentBefore: w.GetTaker()},
		Change:     register.Change{Kind: r.Kind, Metadata: r.Metadata},
		Value:      r.Value, Clock: register.Time(w.GetClock()),
	}
	if o.Change.Condition.IfMatch, err = decodeTags(w.GetIfMatch()); err != nil {
		return o, err
	}
	o.Change.Condition.IfNoneMatch, err = decodeTags(w.GetIfNoneMatch())
	return o, err
}

func encodeTags(t *register.Tags) *wire.Tags {
	if !t.Sent {
		return nil
	}
	w := &wire.Tags{Any: t.Any}
	for _, v := range t.Versions {
		w.Times, w.Nodes = append(w.Times, uint64(v.Time)), append(w.Nodes, uint32(v.Node))
	}
	return w
}

func decodeTags(w *wire.Tags) (t register.Tags, err error) {
	if w == nil {
		return t, nil
	}
	if len(w.GetTimes()) != len(w.GetNodes()) {
		return t, malformed("a precondition's Times and Nodes lists differ in length")
	}
	t = register.Tags{Sent: true, Any: w.GetAny()}
	for i, time := range w.GetTimes() {
		t.Versions = append(t.Versions, decodeStamp(time, w.GetNodes()[i]))
	}
	return t, nil
}

func encodeReport(r *register.Report) *wire.Report {
	return &wire.Report{
		VersionTime: uint64(r.Outcome.Version.Time), VersionNode: uint32(r.Outcome.Version.Node), Replaced: r.Outcome.Replaced,
		Changed: r.Changed, Sent: r.Sent, Lost: r.Undeterminable, Fault: encodeFault(r.Err), Clock: uint64(r.Clock), Written: int64(r.Outcome.Written),
	}
}

func decodeReport(w *wire.Report) register.Report {
	return register.Report{
		Outcome: register.Outcome{Version: decodeStamp(w.GetVersionTime(), w.GetVersionNode()), Replaced: w.GetReplaced(), Written: register.Date(w.GetWritten())},
		Changed: w.GetChanged(), Sent: w.GetSent(), Undeterminable: w.GetLost(), Err: decodeFault(w.GetFault()), Clock: register.Time(w.GetClock()),
	}
}

func encodeValue(v *register.Value) *wire.Value {
	return &wire.Value{Length: v.Length, Sum: v.Sum, Inline: v.Inline, StageTime: uint64(v.Stage.Time), StageNode: uint32(v.Stage.Node)}
}

func decodeValue(w *wire.Value) (register.Value, error) {
	v := register.Value{Length: w.GetLength(), Sum: w.GetSum(), Inline: w.GetInline(), Stage: decodeStamp(w.GetStageTime(), w.GetStageNode())}
	if v.Length < 0 || v.Inline != nil && int64(len(v.Inline)) != v.Length {
		return v, malformed("a value has an invalid length")
	}
	return v, nil
}

func decodeKey(b []byte) (key.Key, error) {
	if len(b) == 0 || len(b) > key.Max {
		return "", malformed("a key has an invalid length")
	}
	return key.Key(b), nil
}
