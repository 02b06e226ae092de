package peer

import (
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

// sentTimes is a ring buffer of the send times of recent heartbeats, in nanoseconds since session.began. It is indexed
// by the heartbeat's number modulo the buffer's length.
type sentTimes [32]atomic.Int64

// heartbeatLoop sends heartbeats for as long as the session lasts. It ends the session if the peer is silent for too
// long. With each heartbeat, it also fails the Peer.AskAsync calls whose deadline has passed.
//
// Each tick adds the elapsed time to the measured silence, but at most 1.5*silenceCheckInterval. The cap matters if
// this process was suspended or starved of CPU. Without it, the process would declare the peer down before reading the
// answers that had arrived meanwhile.
//
// Under load, heartbeats are slower. A heartbeat passes through several goroutines on both nodes, and each may have to
// wait for a CPU. So the allowed silence grows with two measurements: this node's scheduling delay, and the round-trip
// time of earlier heartbeats.
func (s *session) heartbeatLoop() {
	ticker := time.NewTicker(silenceCheckInterval)
	defer ticker.Stop()
	var silence, delay time.Duration
	var seq uint64
	last, latestBeat := time.Now(), time.Time{}
	for {
		now := time.Now()
		runtime.Gosched() // the time that this call takes is the scheduling delay
		delay = max(time.Since(now), delay*7/8)
		silence += min(now.Sub(last), silenceCheckInterval*3/2)
		last = now
		if s.received.Swap(false) {
			silence = 0
		}
		if silence >= silenceTimeout(delay, time.Duration(s.rtt.Load())) {
			s.end(DownSilent, fmt.Errorf("nothing was received from the peer for %v", silence.Round(silenceCheckInterval)))
		}
		if now.Sub(latestBeat) >= HeartbeatInterval-silenceCheckInterval/2 {
			latestBeat = now
			seq++
			s.sentAt[seq%uint64(len(s.sentAt))].Store(int64(now.Sub(s.began)))
			_ = s.heartbeats.Send(&wire.Beat{Number: seq, Starved: string(s.peer.peers.starved())}) // receiveHeartbeats handles a broken stream
			s.expireCalls(now)
		}
		select {
		case <-ticker.C:
		case <-s.done:
			return
		case <-s.ctx.Done():
			s.end(DownBroken, errClosed)
			return
		}
	}
}

// silenceTimeout returns how long a node may be silent before it is declared down, given the scheduling delay and the
// round-trip time of heartbeats.
func silenceTimeout(delay, rtt time.Duration) time.Duration {
	return min(DownAfter+schedulerWaitsPerBeat*delay+rtt, downAfterMax)
}

// receiveHeartbeats receives the answers to this node's heartbeats.
func (s *session) receiveHeartbeats() {
	var recent []int64
	for {
		beat, err := s.heartbeats.Recv()
		if err != nil {
			s.end(DownBroken, stripGRPC(err))
			return
		}
		s.received.Store(true)
		sent := s.sentAt[beat.GetNumber()%uint64(len(s.sentAt))].Load()
		s.recordPeerState(beat.GetState(), s.began.Add(time.Duration(sent)))
		rtt := max(int64(time.Since(s.began))-sent, 0)
		if onAgreed, now := s.peer.peers.config.OnAgreed, beat.GetState().GetAgreed(); onAgreed != nil && now != 0 {
			onAgreed(time.UnixMicro(now), time.Duration(rtt))
		}
		if onClock, wall := s.peer.peers.config.OnClock, beat.GetState().GetWall(); onClock != nil && wall != 0 {
			onClock(s.peer.node, time.UnixMicro(wall), time.Duration(rtt))
		}
		if recent = append(recent[max(len(recent)-rttSamples+1, 0):], rtt); len(recent) >= rttSamplesMin {
			s.peer.minRTT.Store(slices.Min(recent))
		}
		if smoothed := s.rtt.Load(); smoothed > 0 {
			rtt = smoothed + (rtt-smoothed)/rttSmoothing
		}
		s.rtt.Store(rtt)
	}
}

// In the moving average of the round-trip time, each new sample has a weight of 1/rttSmoothing.
const rttSmoothing = 4

// Peer.minRTT is the shortest round trip of so many heartbeats. The first few prove little: a starting node is busy.
const (
	rttSamples    = 16
	rttSamplesMin = 6
)

// recordPeerState records the state that the other node reports. See health.Report.At.
func (s *session) recordPeerState(state *wire.State, at time.Time) {
	reported := &health.Report{
		Ready: state.GetReady(), Epoch: state.GetEpoch(), Clock: register.Time(state.GetClock()), State: health.State(state.GetName()),
		Stored: register.Time(state.GetStored()), Bound: register.Time(state.GetBound()), Policy: state.GetPolicy(), SavedPolicy: state.GetSavedPolicy(),
		Full: state.GetFull(), Incomplete: ring.Partitions(state.GetIncomplete()), Damaged: ring.Partitions(state.GetDamaged()),
		Unreachable: convertAll[ring.NodeID](state.GetUnreachable()), Behind: convertAll[ring.NodeID](state.GetBehind()),
		Lossy: convertAll[ring.NodeID](state.GetLossy()), Remoteness: time.Duration(state.GetRemoteness()), SlowSync: time.Duration(state.GetSlowSync()),
		SyncTime: time.Duration(state.GetSyncTime()), Pause: time.Duration(state.GetPause()), RepairIdle: time.Duration(state.GetRepairIdle()),
		Lags: convertMap[ring.NodeID, time.Duration](state.GetLags()), At: at,
		Delay: time.Duration(state.GetDelay()), NoDescriptors: state.GetNoDescriptors(), DiskError: truncateText(state.GetDiskError()),
		Requests: health.Requests{
			Total: state.GetRequests(), Failed: state.GetFailedRequests(), Slow: state.GetSlowRequests(),
			Minutes: int(state.GetRequestMinutes()), Past: state.GetRequestsPast(),
		},
		Dropouts: decodeDropouts(state.GetDropouts()),
	}
	for _, p := range state.GetPaths() {
		reported.Paths = append(reported.Paths, health.Path{
			Node: ring.NodeID(p.GetNode()), RTT: time.Duration(p.GetRoundTrip()), Obstacle: health.Cause(p.GetObstacle()), Starved: health.Cause(p.GetStarved()),
		})
	}
	self := s.peer.peers.config.Node
	s.peer.dropouts.learn(reported.Dropouts[self], decodeDropouts(state.GetKeptDropouts())[self])
	if prev := s.reported.Swap(reported); prev != nil && slices.Contains(prev.Lossy, self) != slices.Contains(reported.Lossy, self) {
		s.resetBulk()
	}
	s.peer.peers.recordProgress(s.peer.node, state.GetMark(), state.GetEpoch())
	if onState := s.peer.peers.config.OnPeerState; onState != nil && state != nil {
		onState(*reported)
	}
}

func (s *session) state() health.Report {
	if reported := s.reported.Load(); reported != nil {
		return *reported
	}
	return health.Report{}
}

// state returns the state that this node reports to its peers.
func (p *Peers) state() *wire.State {
	s, wall, agreed := p.config.Local.State(), int64(0), int64(0)
	if p.config.Wall != nil {
		wall = p.config.Wall().UnixMicro()
	}
	if p.config.Agreed != nil {
		if now, ok := p.config.Agreed(); ok {
			agreed = now.UnixMicro()
		}
	}
	var paths []*wire.Path
	for _, path := range s.Paths {
		paths = append(paths, &wire.Path{Node: uint32(path.Node), RoundTrip: int64(path.RTT), Obstacle: string(path.Obstacle), Starved: string(path.Starved)})
	}
	lossy := p.reviewLinks()
	return &wire.State{
		Paths: paths, SyncTime: int64(s.SyncTime), Pause: int64(s.Pause), RepairIdle: int64(s.RepairIdle),
		Lossy: lossy, Remoteness: p.remoteness.Load(), SlowSync: int64(s.SlowSync),
		Ready: s.Ready, Epoch: s.Epoch, Clock: uint64(s.Clock), Name: string(s.State), Mark: p.lsn(), Wall: wall,
		Stored: uint64(s.Stored), Bound: uint64(s.Bound), Agreed: agreed, Policy: s.Policy, SavedPolicy: s.SavedPolicy,
		Full: s.Full, Incomplete: []byte(s.Incomplete), Damaged: []byte(s.Damaged),
		Unreachable: convertAll[uint32](s.Unreachable), Behind: convertAll[uint32](s.Behind), Lags: convertMap[uint32, int64](s.Lags),
		Delay: int64(s.Delay), NoDescriptors: s.NoDescriptors, DiskError: truncateText(s.DiskError), Dropouts: encodeDropouts(s.Dropouts),
		Requests: s.Requests.Total, FailedRequests: s.Requests.Failed, SlowRequests: s.Requests.Slow,
		RequestMinutes: uint32(s.Requests.Minutes), RequestsPast: s.Requests.Past, KeptDropouts: encodeDropouts(p.keptDropouts()),
	}
}

func convertAll[To, From ~uint32](list []From) (converted []To) {
	for _, v := range list {
		converted = append(converted, To(v))
	}
	return converted
}

func convertMap[K ~uint32, V ~int64, FromK ~uint32, FromV ~int64](m map[FromK]FromV) map[K]V {
	converted := make(map[K]V, len(m))
	for k, v := range m {
		converted[K(k)] = V(v)
	}
	return converted
}

// Pulse answers another node's heartbeats until that node closes the stream. Pulse need not watch for this node's
// shutdown: Talk announces the shutdown on the request stream, and the other node then closes both streams.
func (s *server) Pulse(stream grpc.BidiStreamingServer[wire.Beat, wire.Beat]) error {
	for {
		beat, err := stream.Recv()
		if err != nil {
			return nil
		}
		s.peers.noteCall(ring.NodeID(callerHello(stream.Context()).GetNode()), health.Cause(beat.GetStarved()))
		if err := stream.Send(&wire.Beat{Number: beat.GetNumber(), State: s.peers.state(), Start: s.peers.config.Start}); err != nil {
			return err
		}
	}
}
