package observe

import (
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster/peer"
)

func (f *families) peer() []telemetry.Metric {
	byPeer := []telemetry.Label{Nodes}
	return []telemetry.Metric{
		{
			Name: "peer_up", Unit: "0 or 1", Labels: byPeer, Essential: true,
			Help:   "1 while the peer answers this node's heartbeats.",
			Use:    "If all nodes report 0 for a peer, that peer is down. If only one node does, check the network between that node and the peer.",
			Target: telemetry.FlagOf(func(s peer.Status) bool { return s.Up }),
		},
		{
			Name: "peer_round_trip_seconds", Unit: "seconds", Labels: byPeer,
			Help:   "Smoothed round-trip time of heartbeats.",
			Use:    "Every write needs one or two round trips to a majority. A value far above the network latency means that the peer is short of CPU time.",
			Target: telemetry.GaugeOf(func(s peer.Status) float64 { return s.RTT.Seconds() }),
		},
		{
			Name: "peer_large_packets_lost", Unit: "0 or 1", Labels: byPeer,
			Help:   "1 while large messages to or from the peer are late or lost.",
			Use:    "The nodes avoid the path. The cause may be its MTU, packet loss or a starved node; 'estorajed status' names it if it can tell.",
			Target: telemetry.FlagOf(func(s peer.Status) bool { return s.Lossy }),
		},
		{
			Name: "peer_queue_length", Unit: "messages", Labels: byPeer,
			Help:   "Messages waiting to be sent to the peer.",
			Use:    "If it grows, the peer or the network is too slow. Beyond a limit, messages are rejected; see peer_overloads_total.",
			Target: telemetry.GaugeOf(func(s peer.Status) float64 { return float64(s.Queue) }),
		},
		{
			Name: "peer_pending_messages", Unit: "messages", Labels: byPeer,
			Help:   "Messages to the peer that are awaiting an answer.",
			Use:    "If it grows while the message rate is steady, the peer is slow.",
			Target: telemetry.GaugeOf(func(s peer.Status) float64 { return float64(s.Pending) }),
		},
		{
			Name: "peer_streams", Unit: "values", Labels: byPeer,
			Help:   "Large values being streamed to or from the peer.",
			Use:    "A persistently high number points to slow clients or a slow disk on the peer.",
			Target: telemetry.GaugeOf(func(s peer.Status) float64 { return float64(s.Streams) }),
		},
		{
			Name: "peer_request_duration_seconds", Unit: "seconds", Labels: []telemetry.Label{Requests}, Essential: true, Buckets: telemetry.DurationBuckets(), Target: &f.PeerDuration,
			Help: "Time that a peer took to answer; for a read, to the first byte.",
			Use:  "The kind 'accept' waits for the peer's disk. The kinds 'prepare' and 'look' (reading a replica's state) wait mainly for the network. The kind 'carry' is a write forwarded to the peer, and 'get' is a forwarded read.",
		},
		{
			Name: "peer_messages_total", Unit: "messages", Labels: []telemetry.Label{Messages, Directions}, Target: &f.PeerMessages,
			Help: "Requests and responses exchanged with other nodes, by kind of request.",
			Use:  "Divide by peer_frames_total to get the mean number of messages per frame.",
		},
		{
			Name: "peer_frames_total", Unit: "frames", Labels: []telemetry.Label{Directions}, Target: &f.PeerFrames,
			Help: "Frames to and from peers: batches, pieces of values, heartbeats.",
			Use:  "Under load, there should be far fewer frames than messages.",
		},
		{
			Name: "peer_bytes_total", Unit: "bytes", Labels: []telemetry.Label{Directions}, Target: &f.PeerBytes,
			Help: "Bytes in frames to and from other nodes.",
			Use:  "The rate is the bandwidth used by replication.",
		},
		{
			Name: "peer_refusals_total", Unit: "refusals", Labels: []telemetry.Label{Refusals}, Target: &f.PeerRefusals,
			Help: "Connections, streams and frames that were refused.",
			Use:  "The reasons 'cluster', 'node' and 'addressee' point to a wrong address. 'stale' means that a node runs from an outdated copy of its data directory. 'clone' means that a copy of this node's data directory was started elsewhere. 'version' means that an upgrade got stuck. 'garbage' means that another program connects to the peer port.",
		},
		{
			Name: "peer_downs_total", Unit: "times", Labels: []telemetry.Label{DownReasons}, Target: &f.PeerDowns,
			Help: "Number of times that this node saw a peer go down.",
			Use:  "The reason 'silent' means that the peer or the network hangs. 'broken' means that the connection broke, usually because the peer's process ended. 'stopped' means that the peer announced its shutdown.",
		},
		{
			Name: "peer_overloads_total", Unit: "messages", Target: &f.PeerOverloads,
			Help: "Peer messages refused because too many were pending.",
			Use:  "Rises when a node cannot keep up with its peers' requests.",
		},
	}
}
