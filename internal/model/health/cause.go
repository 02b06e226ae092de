package health

import "slices"

// A Cause is a way in which a node that runs can be half broken. Its text is sent to peers, and shown in JSON and in
// metrics.
type Cause string

// The causes that lie in the link from one node to another.
const (
	ForeignCA          Cause = "foreign_ca"
	ExpiredCertificate Cause = "expired_certificate"
	BadCertificate     Cause = "bad_certificate" // refused for any other reason
	LookupFailed       Cause = "lookup_failed"
	LargePacketsLost   Cause = "large_packets_lost"
	Cut                Cause = "cut"
	SlowLink           Cause = "slow_link"
)

func (c Cause) isOfCertificate() bool {
	return c == ForeignCA || c == ExpiredCertificate || c == BadCertificate
}

// The causes that lie in one node.
const (
	NoDescriptors  Cause = "no_descriptors"
	CPUShortage    Cause = "cpu_shortage"
	Pauses         Cause = "pauses" // the whole process stands still, again and again
	SlowDisk       Cause = "slow_disk"
	UnhealthyVoter Cause = "unhealthy_voter"
	RepairStalled  Cause = "repair_stalled"
)

// Unsteady lies in a node or in a link. Unlike the other causes, it is judged by the past; see Dropouts.
const Unsteady Cause = "unsteady"

// Starves reports whether the cause makes all that its node does late or fail. The node knows that of itself.
func (c Cause) Starves() bool { return c == NoDescriptors || c == CPUShortage || c == Pauses }

// A Kind says all about one cause. In its words, NODE is the node that is blamed, and PEERS are the other ends of its
// links. ENDS names both, and TIME is what was measured.
type Kind struct {
	Cause      Cause
	Meaning    string // for the manual
	text, Step string

	byTimeout bool // it is inferred from an answer that is late or missing, which a starved node explains
	recurs    bool // it counts also if it comes and goes
}

// Kinds returns the causes. Each hides the later ones that it explains.
func Kinds() []Kind {
	return []Kind{
		{
			Cause: NoDescriptors, recurs: true, Meaning: "the node cannot open files or connections",
			text: "NODE has run out of file descriptors",
			Step: "Raise the limit on open files of NODE (LimitNOFILE, or ulimit -n), and restart it.",
		},
		{
			Cause: CPUShortage, recurs: true, Meaning: "the node's work waits 25 ms or more for a processor, on average",
			text: "NODE is short of processor time",
			Step: "Check NODE for a CPU limit, and run 'top' there. Give it more processor time, or less to do.",
		},
		{
			Cause: Pauses, recurs: true, Meaning: "the whole process stops for 400 ms or more, again and again",
			text: "NODE keeps standing still",
			Step: "Check NODE for swapping, a CPU limit, or a host that pauses its virtual machine.",
		},
		{
			Cause: ForeignCA, Meaning: "the node has a certificate of another CA",
			text: "NODE has a certificate of another CA",
			Step: "Give NODE a certificate of the cluster's CA, and that ca.crt. If its machine was set up anew, replace it like a lost node.",
		},
		{
			Cause: ExpiredCertificate, Meaning: "other nodes refuse the node's certificate for its dates, or the node refuses theirs",
			text: "NODE has a certificate that has expired, or is not valid yet",
			Step: "Renew the certificate of NODE, and check the clocks.",
		},
		{
			Cause: BadCertificate, Meaning: "the same for any other reason",
			text: "NODE has a certificate that other nodes refuse",
			Step: "Give NODE a node's certificate that lists its -host. The logs of the others say what is wrong.",
		},
		{
			Cause: LookupFailed, Meaning: "the name of a node that runs cannot be resolved",
			Step: "Check the DNS servers and records of ENDS. Meanwhile the nodes use the last addresses that they know.",
		},
		{
			Cause: LargePacketsLost, byTimeout: true, Meaning: "a message passes in small packets, but never in large ones",
			text: "large packets between ENDS are lost",
			Step: "Check the MTU of the path between ENDS, and let ICMP through its firewalls.",
		},
		{
			Cause: Cut, byTimeout: true, Meaning: "a node cannot reach another, although that runs",
			Step: "Check the network between ENDS: its routes, its packet loss, and its firewalls for the peer port.",
		},
		{
			Cause: SlowLink, byTimeout: true, recurs: true, Meaning: "probes of 16 KiB take over a second, and perhaps connections fail",
			text: "messages between ENDS are late or lost",
			Step: "Check the network between ENDS for packet loss and congestion, for example with 'ping'.",
		},
		{
			Cause: SlowDisk, byTimeout: true, recurs: true, Meaning: "syncs take 300 ms or more",
			text: "NODE's disk takes TIME for a sync",
			Step: "Run 'iostat -x 5' on NODE. Stop whatever else keeps the disk busy, or replace the disk.",
		},
		{
			Cause: UnhealthyVoter, byTimeout: true, Meaning: "the node runs, but its etcd does not answer, or knows no leader",
			text: "NODE's etcd is not healthy",
			Step: "Run 'estorajed health' on NODE, and check the firewalls for etcd's two ports.",
		},
		{
			Cause: RepairStalled, byTimeout: true, Meaning: "the node lacks keys, and has got none for 15 seconds",
			text: "NODE's repair has made no progress for TIME",
			Step: "Read the log of NODE, and check its -repair-rate. Stop no other node meanwhile.",
		},
		{
			Cause: Unsteady, Meaning: "the node has crashed or lost its links, or one link has broken, three times in ten minutes",
			Step: "Check the network of NODE, and read its log. Meanwhile stop no other node.",
		},
	}
}

// kind is zero for a cause of a later release.
func (c Cause) kind() (k Kind) {
	kinds := Kinds()
	if i := slices.IndexFunc(kinds, func(k Kind) bool { return k.Cause == c }); i >= 0 {
		return kinds[i]
	}
	return k
}
