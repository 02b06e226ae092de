package simulation

import (
	"math/rand/v2"
	"time"

	"github.com/estorajed/estorajed/internal/model/register"
)

// A profile sets the conditions of one run: how many nodes and clients there are, what the clients do, and what fails
// how often. Rates and chances are in thousandths, unless stated otherwise. Named profiles combine rare events that
// would hardly ever coincide by chance.
type profile struct {
	name string

	// keys is the number of keys that the clients use. coldKeys is the number of extra keys, which are written only
	// once, before the faults start.
	nodes, replicas, keys, coldKeys int
	clients, operations             int           // the number of clients; the number of operations per client
	thinkTime                       time.Duration // the longest pause between two operations of a client
	clientTimeout                   time.Duration // how long a client waits for an answer
	kinds                           []opKind      // operations to choose from; listing one twice doubles its chance

	gossipClocks                      bool // all messages carry the sender's time, even where the protocol does not need it
	dropRate, duplicateRate, lateRate int  // rates of lost, duplicated and late messages
	maxLateDelay                      time.Duration
	maxSync, maxSlowSync              time.Duration // the maximum durations of a normal sync and of a slow sync
	slowSyncRate                      int           // rate of slow syncs
	roundTimeout                      time.Duration
	// A node raises its ceiling (the durable upper bound on its ballots) to its current time plus ceilingAhead.
	ceilingAhead   time.Duration
	segmentEntries int64 // entries in a journal segment
	// stageRate is the rate of values that are uploaded to the replicas in advance, instead of with the accept message.
	stageRate int
	// maxAssignments is the maximum number of coordinators that one write is offered to. randomCoordinatorPct is the
	// chance, in percent, that a random node is picked as coordinator instead of the first live replica.
	maxAssignments, randomCoordinatorPct int
	optimisticPct                        int           // chance, in percent, that a replica which is the entry node tries a round itself
	assignmentTimeout                    time.Duration // the longest wait for a coordinator to answer a forwarded write
	interruptRate                        int           // rate of proposals during which the coordinator crashes or stalls
	crashSoonRate                        int           // rate of crashes shortly after a node has promised or stored something
	faultInterval                        time.Duration // average time between two faults; 0 disables them
	faultMix                             []fault       // the faults to choose from; listing one twice makes it twice as likely
	maxStall                             time.Duration // the longest pause of a node, apart from the fault stallForever
	maxClockJump                         time.Duration // the largest jump of a wall clock
	skewedClocks                         bool          // some clocks jump so far ahead that other nodes reject their timestamps
	repairInterval                       time.Duration // average time between two repairs of stale copies; 0 disables them
	roundInterval                        time.Duration // average time between two comparisons outside moves; 0 disables them
	// purgeInterval is the average time between two attempts to purge a tombstone. mendInterval is the average time
	// between two repairs of damaged copies. A value of 0 disables that activity.
	purgeInterval, mendInterval time.Duration
	repairStallRate             int // rate of repairs and purges that stall before they act
	// A node refuses ballots at or below a time called its floor. floorLag is how far the floor lags behind the node's
	// clock. The lag is at most register.PromiseWindow, and a value of 0 selects that maximum.
	floorLag      time.Duration
	wipeRate      int           // chance that a crashed node's disk is wiped or rolled back
	moveInterval  time.Duration // average time between two steps of partition moves; 0 disables moves
	setSizes      []int         // the possible sizes of the replica set that a partition moves to
	epochInterval time.Duration // average time between two epochs; if 0, only moves change the epoch
	// tamperRate is the chance that a key's file vanishes or reverts soon after a write. It is also the chance that a
	// crashed node's files are tampered with.
	tamperRate         int
	leaves             int // number of leaves (groups of keys) in a partition; if 0, one leaf per key
	damageRate         int // chance, every 30 ms, that a copy is damaged
	majorityDamageRate int // chance to allow damage that would leave a key without a majority of intact copies
	diskErrorRate      int // rate of failing disk calls
	// A crashed node usually stays down for up to shortDowntime, and otherwise for up to maxDowntime.
	shortDowntime, maxDowntime time.Duration
}

// defaultProfile returns a profile with random settings. Named profiles override some of them.
func defaultProfile(r *rand.Rand) profile {
	ms := time.Millisecond
	p := profile{
		name: "mixed", nodes: 3 + r.IntN(5), replicas: pick(r, 3, 3, 3, 5, 1), keys: 1 + r.IntN(3), coldKeys: r.IntN(3),
		clients: 2 + r.IntN(4), operations: 10 + r.IntN(40), thinkTime: pick[time.Duration](r, 2, 10, 40, 300) * ms, clientTimeout: pick[time.Duration](r, 2, 8) * time.Second,
		kinds:        kindMixes[r.IntN(len(kindMixes))],
		gossipClocks: r.IntN(2) == 0,
		dropRate:     pick(r, 0, 10, 30, 100), duplicateRate: pick(r, 0, 20, 60), lateRate: pick(r, 0, 10, 60),
		maxLateDelay: pick(r, 150*ms, 2*time.Second, 2*register.PromiseWindow),
		maxSync:      pick[time.Duration](r, 1, 4) * ms, slowSyncRate: pick(r, 0, 10, 100), maxSlowSync: pick(r, 100*ms, 3*time.Second, 2*register.PromiseWindow),
		roundTimeout: pick[time.Duration](r, 100, 1000) * ms, ceilingAhead: pick[time.Duration](r, 300, 6000) * ms, segmentEntries: pick[int64](r, 8, 30, 200), stageRate: pick(r, 0, 0, 200),
		optimisticPct: 30, maxAssignments: pick(r, 1, 2, 4, 6), randomCoordinatorPct: pick(r, 0, 30, 100), assignmentTimeout: pick[time.Duration](r, 50, 300, 2000) * ms,
		interruptRate: pick(r, 0, 0, 10, 50), crashSoonRate: pick(r, 0, 0, 2, 10),
		faultInterval: pick[time.Duration](r, 0, 60, 200, 600, 1500) * ms, faultMix: defaultFaults,
		maxStall: pick(r, 200*ms, 3*time.Second, 3*register.PromiseWindow), maxClockJump: pick(r, time.Second, 30*time.Second, 20*time.Hour),
		repairInterval: pick[time.Duration](r, 0, 0, 30, 200) * ms, repairStallRate: pick(r, 0, 150, 400), epochInterval: pick[time.Duration](r, 0, 0, 300, 3000) * ms,
		damageRate: pick(r, 0, 0, 0, 10), majorityDamageRate: pick(r, 0, 0, 300), diskErrorRate: 0,
		purgeInterval: pick[time.Duration](r, 0, 20, 100) * ms, mendInterval: pick[time.Duration](r, 30, 300) * ms, wipeRate: pick(r, 0, 0, 30),
		floorLag:      pick[time.Duration](r, 0, 0, 60, 150, 400) * ms,
		shortDowntime: 30 * ms, maxDowntime: pick(r, 300*ms, 4*time.Second),
	}
	p.replicas = min(p.replicas, p.nodes-1+p.nodes%2) // the number of replicas must be odd
	return p
}

// pick returns one of the given values at random.
func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// profiles are the named profiles. Each modifies the default profile. Half of the runs use the unmodified default,
// named "mixed".
var profiles = []struct {
	name  string
	apply func(r *rand.Rand, p *profile)
}{
	{"calm", func(r *rand.Rand, p *profile) { // contention without faults, to measure how often outcomes are unknown
		p.dropRate, p.duplicateRate, p.lateRate, p.slowSyncRate, p.interruptRate, p.crashSoonRate, p.faultInterval, p.damageRate = 0, 0, 0, 0, 0, 0, 0, 0
		p.epochInterval, p.repairInterval, p.stageRate, p.assignmentTimeout, p.clientTimeout = 0, 0, 0, 2*time.Second, 8*time.Second
		p.purgeInterval, p.floorLag, p.wipeRate = 0, 0, 0
		p.keys, p.coldKeys, p.replicas, p.nodes, p.thinkTime = 1, 0, 3, 5, 5*time.Millisecond
		p.roundTimeout, p.kinds = time.Second, kindMixes[0]
	}},
	{"promises", func(r *rand.Rand, p *profile) { // nodes crash after promises, and messages are late
		p.crashSoonRate, p.lateRate, p.dropRate, p.maxLateDelay = 80, 100, pick(r, 80, 200), 150*time.Millisecond
		p.faultInterval, p.epochInterval, p.repairInterval, p.keys, p.replicas, p.kinds = 0, 0, 0, 1, 3, pick(r, kindMixes[0], kindMixes[2])
		p.thinkTime, p.ceilingAhead, p.maxDowntime, p.roundTimeout = pick[time.Duration](r, 2, 10)*time.Millisecond, 300*time.Millisecond, 100*time.Millisecond, 100*time.Millisecond
	}},
	{"slow disks", func(r *rand.Rand, p *profile) { // rounds time out before accepts become durable
		p.slowSyncRate, p.maxSlowSync, p.dropRate, p.roundTimeout = 500, pick(r, 200*time.Millisecond, 2*time.Second), pick(r, 30, 150), 100*time.Millisecond
		p.keys, p.thinkTime, p.replicas = 1, pick[time.Duration](r, 2, 10)*time.Millisecond, 3
	}},
	{"takeover", func(r *rand.Rand, p *profile) { // coordinators crash or stall during a write
		p.maxAssignments, p.randomCoordinatorPct, p.assignmentTimeout = 3+r.IntN(4), pick(r, 50, 100), pick[time.Duration](r, 15, 40, 120)*time.Millisecond
		p.interruptRate, p.dropRate, p.lateRate, p.maxLateDelay = pick(r, 20, 100, 250), pick(r, 0, 30, 150), pick(r, 0, 60, 200), pick[time.Duration](r, 60, 150, 400)*time.Millisecond
		p.keys, p.thinkTime, p.maxStall, p.roundTimeout = 1, pick[time.Duration](r, 2, 10, 40)*time.Millisecond, pick[time.Duration](r, 60, 150, 400)*time.Millisecond, 100*time.Millisecond
		p.faultMix, p.replicas, p.nodes = []fault{stallNode, stallNode, crashNode, cutLink}, 3, 4+r.IntN(3)
		p.kinds = kindMixes[r.IntN(len(kindMixes))]
	}},
	// Forwarded writes are duplicated, and arrive late at coordinators that have crashed in the meantime.
	{"duplicate assignments", func(r *rand.Rand, p *profile) {
		p.duplicateRate, p.lateRate, p.maxLateDelay, p.dropRate = 300, 300, pick[time.Duration](r, 100, 400)*time.Millisecond, pick(r, 0, 30)
		p.maxAssignments, p.randomCoordinatorPct, p.assignmentTimeout, p.interruptRate, p.faultInterval = 2+r.IntN(3), 100, 2*time.Second, pick(r, 50, 150), 0
		p.keys, p.thinkTime, p.replicas, p.roundTimeout, p.clients = 1, 2*time.Millisecond, 3, 100*time.Millisecond, 5
		p.kinds, p.shortDowntime, p.maxDowntime, p.slowSyncRate = pick(r, kindMixes[0], kindMixes[5]), 15*time.Millisecond, 30*time.Millisecond, 0
		p.operations = 40 + r.IntN(40)
	}},
	{"hot key", func(r *rand.Rand, p *profile) { // writes queue at one coordinator and share rounds, some of which fail
		ms := time.Millisecond
		p.keys, p.coldKeys, p.clients, p.operations, p.thinkTime = 1, 0, pick(r, 4, 7, 11), 15+r.IntN(15), 2*ms
		p.kinds, p.replicas, p.randomCoordinatorPct = pick(r, kindMixes[0], kindMixes[1], kindMixes[2]), pick(r, 3, 3, 3, 1), pick(r, 0, 0, 3)
		p.dropRate, p.lateRate, p.maxLateDelay, p.slowSyncRate = pick(r, 10, 30, 80), pick(r, 0, 40), 150*ms, 0
		p.roundTimeout, p.assignmentTimeout, p.maxAssignments = 30*ms, pick[time.Duration](r, 150, 2000, 2000, 2000)*ms, 4
		p.interruptRate, p.maxStall, p.faultInterval = pick(r, 0, 0, 10), 300*ms, pick[time.Duration](r, 0, 0, 600)*ms
		p.stageRate, p.optimisticPct, p.wipeRate, p.crashSoonRate = pick(r, 0, 0, 50), pick(r, 0, 0, 2), 0, 0
		p.repairInterval, p.epochInterval = pick[time.Duration](r, 0, 0, 200)*ms, pick[time.Duration](r, 0, 0, 300)*ms
	}},
	{"put if absent", func(r *rand.Rand, p *profile) { // deletes and conditional puts compete, and messages are lost
		p.kinds, p.keys, p.thinkTime, p.dropRate = pick(r, kindMixes[1], kindMixes[3]), 1, pick[time.Duration](r, 2, 10)*time.Millisecond, pick(r, 80, 200, 300)
		p.lateRate, p.maxLateDelay, p.faultInterval, p.roundTimeout, p.replicas = 100, 150*time.Millisecond, 0, 100*time.Millisecond, 3
		p.crashSoonRate, p.interruptRate = pick(r, 0, 20), pick(r, 0, 50)
	}},
	{"repair", func(r *rand.Rand, p *profile) { // repairs race with client writes to the same key
		p.repairInterval, p.repairStallRate, p.keys, p.thinkTime = pick[time.Duration](r, 3, 10, 30)*time.Millisecond, pick(r, 0, 200), 1, pick[time.Duration](r, 2, 10)*time.Millisecond
		p.lateRate, p.dropRate, p.maxLateDelay, p.replicas, p.clients = pick(r, 100, 300), pick(r, 30, 80, 150), 150*time.Millisecond, pick(r, 3, 5), 5
		p.randomCoordinatorPct, p.roundTimeout, p.slowSyncRate, p.faultInterval = 100, 100*time.Millisecond, 0, pick[time.Duration](r, 0, 300)*time.Millisecond
	}},
	{"clocks", func(r *rand.Rand, p *profile) { // wall clocks jump by hours, sometimes beyond the allowed skew
		p.faultMix, p.faultInterval, p.maxClockJump = []fault{clockJump, clockJump, crashNode, stallNode}, 30*time.Millisecond, 20*time.Hour
		p.skewedClocks, p.nodes, p.damageRate, p.wipeRate = r.IntN(2) == 0, 5+r.IntN(3), 0, 0
	}},
	{"damage", func(r *rand.Rand, p *profile) { // copies are damaged
		p.damageRate, p.replicas, p.segmentEntries, p.keys = 60, pick(r, 3, 5), 8, 1+r.IntN(2)
		p.coldKeys, p.nodes, p.dropRate = 2, 5+r.IntN(3), pick(r, 0, 30)
	}},
	{"purge", func(r *rand.Rand, p *profile) { // tombstones are purged while messages are late and repairs stall
		ms := time.Millisecond
		p.purgeInterval, p.repairInterval, p.repairStallRate, p.keys = 10*ms, pick[time.Duration](r, 10, 40)*ms, 400, 1
		p.floorLag, p.maxStall, p.kinds = pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 100, 400)*ms, pick(r, kindMixes[1], kindMixes[4], kindMixes[5])
		p.lateRate, p.maxLateDelay, p.slowSyncRate, p.maxSlowSync = pick(r, 40, 150), pick[time.Duration](r, 150, 400)*ms, pick(r, 0, 100), 100*ms
		p.thinkTime, p.dropRate, p.replicas, p.roundTimeout, p.operations = pick[time.Duration](r, 40, 150, 400)*ms, pick(r, 0, 30), 3, 100*ms, 40+r.IntN(40)
		p.clients = 2 + r.IntN(2)
		p.faultInterval, p.faultMix = pick[time.Duration](r, 0, 200)*ms, []fault{stallNode, crashNode, cutLink, slowNode, clockJump}
		p.maxClockJump, p.epochInterval, p.gossipClocks, p.coldKeys, p.damageRate = 500*ms, pick[time.Duration](r, 0, 0, 300)*ms, false, 0, pick(r, 0, 0, 30)
	}},
	{"long absence", func(r *rand.Rand, p *profile) { // nodes are away for weeks to a year, while others delete, repair and purge
		ms := time.Millisecond
		p.faultMix, p.faultInterval = []fault{nodeAbsence, nodeAbsence, nodeAbsence, crashNode, cutLink, stallNode}, pick[time.Duration](r, 200, 600)*ms
		p.nodes, p.replicas, p.keys, p.coldKeys = 3+r.IntN(2), 3, 1+r.IntN(2), r.IntN(2)
		p.purgeInterval, p.repairInterval, p.repairStallRate = pick[time.Duration](r, 20, 60)*ms, pick[time.Duration](r, 0, 60, 200)*ms, pick(r, 0, 200)
		p.floorLag, p.maxStall, p.kinds = pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 100, 400)*ms, pick(r, kindMixes[1], kindMixes[4], kindMixes[5])
		p.lateRate, p.maxLateDelay, p.slowSyncRate, p.dropRate = pick(r, 0, 40), pick[time.Duration](r, 150, 400)*ms, 0, pick(r, 0, 30)
		p.thinkTime, p.roundTimeout, p.operations, p.clientTimeout = pick[time.Duration](r, 40, 150, 400)*ms, 100*ms, 30+r.IntN(40), 2*time.Second
		p.damageRate, p.wipeRate, p.epochInterval = pick(r, 0, 0, 30), 0, pick[time.Duration](r, 0, 0, 300)*ms
	}},
	{"mend", func(r *rand.Rand, p *profile) { // damaged copies are replaced during writes, purges and repairs
		ms := time.Millisecond
		p.damageRate, p.mendInterval, p.repairStallRate, p.keys, p.coldKeys = 1000, 15*ms, pick(r, 100, 400), 1, 0
		p.segmentEntries, p.replicas, p.nodes = 8, pick(r, 3, 3, 5), 5+r.IntN(2)
		p.lateRate, p.maxLateDelay, p.dropRate, p.slowSyncRate, p.maxSlowSync = pick(r, 40, 150), 150*ms, pick(r, 0, 30, 80), 100, 100*ms
		p.thinkTime, p.roundTimeout, p.maxStall, p.operations = pick[time.Duration](r, 5, 20, 60)*ms, 100*ms, pick[time.Duration](r, 100, 400)*ms, 40+r.IntN(40)
		p.purgeInterval, p.floorLag, p.repairInterval = pick[time.Duration](r, 0, 15)*ms, pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 0, 20)*ms
		p.kinds, p.faultInterval = pick(r, kindMixes[0], kindMixes[1], kindMixes[5]), pick[time.Duration](r, 0, 200)*ms
		p.faultMix = []fault{stallNode, crashNode, cutLink, slowNode}
	}},
	// Keys lose their majority of intact copies. Clients overwrite these keys while other writes and repairs run.
	{"majority damage", func(r *rand.Rand, p *profile) {
		ms := time.Millisecond
		p.damageRate, p.majorityDamageRate, p.mendInterval, p.repairStallRate, p.keys, p.coldKeys = 1000, pick(r, 200, 1000), pick[time.Duration](r, 15, 100, 400)*ms, pick(r, 0, 200), 1, 0
		p.segmentEntries, p.replicas, p.nodes, p.wipeRate = 8, pick(r, 3, 3, 3, 5, 1), 5+r.IntN(2), 0
		p.lateRate, p.maxLateDelay, p.dropRate, p.slowSyncRate, p.maxSlowSync = pick(r, 0, 40, 150), 150*ms, pick(r, 0, 30, 150), pick(r, 0, 100), 100*ms
		p.thinkTime, p.roundTimeout, p.maxStall, p.operations = pick[time.Duration](r, 5, 20, 60)*ms, 100*ms, pick[time.Duration](r, 100, 400)*ms, 40+r.IntN(40)
		p.maxAssignments, p.randomCoordinatorPct, p.assignmentTimeout, p.interruptRate = pick(r, 1, 3, 4), pick(r, 0, 50), pick[time.Duration](r, 40, 120, 2000)*ms, pick(r, 0, 20, 100)
		p.purgeInterval, p.floorLag, p.repairInterval = pick[time.Duration](r, 0, 0, 15)*ms, pick[time.Duration](r, 0, 60, 150)*ms, pick[time.Duration](r, 0, 0, 20)*ms
		p.kinds, p.faultInterval = kindMixes[r.IntN(len(kindMixes))], pick[time.Duration](r, 0, 200)*ms
		p.faultMix = []fault{stallNode, crashNode, cutLink, slowNode}
	}},
	// Key files vanish or revert. Background checks detect that, and the affected keys are repaired.
	{"scrub", func(r *rand.Rand, p *profile) {
		ms := time.Millisecond
		p.tamperRate, p.leaves, p.mendInterval, p.repairStallRate, p.damageRate = pick(r, 60, 200, 500), pick(r, 1, 1, 2, 8), 300*ms, pick(r, 0, 150, 400), pick(r, 0, 0, 20)
		p.keys, p.coldKeys, p.replicas, p.nodes, p.wipeRate = 1+r.IntN(6), r.IntN(3), pick(r, 3, 3, 5), 5+r.IntN(3), 0
		p.thinkTime, p.operations, p.clients, p.segmentEntries = pick[time.Duration](r, 100, 500, 1200)*ms, 20+r.IntN(40), 2+r.IntN(3), pick[int64](r, 8, 30)
		p.lateRate, p.maxLateDelay, p.dropRate = pick(r, 0, 0, 40, 150), pick(r, 150*ms, 2*time.Second, 8*time.Second), pick(r, 0, 0, 30, 150)
		p.slowSyncRate, p.maxSlowSync, p.maxStall = pick(r, 0, 0, 100, 300), pick(r, 100*ms, time.Second, 8*time.Second), pick(r, 400*ms, 3*time.Second, register.PromiseWindow)
		p.purgeInterval, p.floorLag, p.repairInterval = pick[time.Duration](r, 0, 50, 200)*ms, pick[time.Duration](r, 0, 60, 150)*ms, pick[time.Duration](r, 0, 200)*ms
		p.kinds, p.faultInterval = kindMixes[r.IntN(len(kindMixes))], pick[time.Duration](r, 0, 200, 600)*ms
		p.faultMix = []fault{stallNode, crashNode, crashNode, crashInDiskCall, cutLink, slowNode, slowLink}
	}},
	{"first writes", func(r *rand.Rand, p *profile) { // files of new keys vanish, and other replicas learn of these keys late
		ms := time.Millisecond
		p.tamperRate, p.leaves, p.mendInterval, p.repairStallRate, p.damageRate, p.wipeRate = 700, 8, 15*ms, 0, 0, 0
		p.keys, p.coldKeys, p.replicas, p.nodes, p.clients, p.operations = 8, 0, 3, 5, 4, 8+r.IntN(8)
		p.slowSyncRate, p.maxSlowSync, p.maxSync, p.roundTimeout, p.dropRate, p.lateRate = 400, pick(r, 400*ms, time.Second), ms, time.Second, pick(r, 80, 200), 0
		p.thinkTime, p.kinds, p.faultInterval, p.repairInterval, p.epochInterval, p.crashSoonRate, p.interruptRate = 150*ms, kindMixes[r.IntN(len(kindMixes))], 0, 0, 0, 0, 0
		p.purgeInterval, p.floorLag, p.diskErrorRate = pick(r, 0, 20*ms), pick(r, 0, 60*ms), 0
	}},
	{"amnesia", func(r *rand.Rand, p *profile) { // nodes come back with an empty disk, or with an older one
		p.wipeRate, p.faultInterval, p.faultMix, p.replicas, p.nodes = 400, 60*time.Millisecond, []fault{crashNode, crashNode, stallNode}, pick(r, 3, 5), 5+r.IntN(3)
	}},
	{"failing disks", func(r *rand.Rand, p *profile) { // syncs fail, and disks are full
		p.diskErrorRate, p.segmentEntries = pick(r, 2, 10), 8
		p.faultMix, p.faultInterval = []fault{fillDisk, fillDisk, slowNode, crashNode}, 200*time.Millisecond
	}},
	{"epochs", func(r *rand.Rand, p *profile) { // the ring's table changes, but no set of replicas does
		p.epochInterval, p.crashSoonRate = pick[time.Duration](r, 20, 100)*time.Millisecond, pick(r, 0, 10)
	}},
	{"moves", func(r *rand.Rand, p *profile) { // partitions move while clients write and nodes crash
		movesProfile(r, p)
	}},
	{"moves and purges", func(r *rand.Rand, p *profile) { // partitions move while tombstones are purged quickly
		ms := time.Millisecond
		movesProfile(r, p)
		p.purgeInterval, p.repairInterval, p.repairStallRate, p.floorLag = 10*ms, pick[time.Duration](r, 10, 40)*ms, pick(r, 0, 200), pick[time.Duration](r, 60, 150)*ms
		p.kinds, p.thinkTime, p.gossipClocks = pick(r, kindMixes[1], kindMixes[4], kindMixes[5]), pick[time.Duration](r, 40, 150)*ms, false
	}},
	// Partitions move while slow syncs make coordinators time out on accepts.
	{"moves on slow disks", func(r *rand.Rand, p *profile) {
		movesProfile(r, p)
		p.slowSyncRate, p.maxSlowSync, p.dropRate, p.roundTimeout = 300, pick(r, 200*time.Millisecond, 2*time.Second), pick(r, 30, 150), 100*time.Millisecond
	}},
	// A partition moves away from a node that is down, and moves back after deletes and purges.
	{"there and back", func(r *rand.Rand, p *profile) {
		ms := time.Millisecond
		movesProfile(r, p)
		p.moveInterval, p.nodes, p.keys, p.coldKeys, p.floorLag, p.purgeInterval, p.repairInterval = pick[time.Duration](r, 60, 150)*ms, 4, 2, 0, 60*ms, 5*ms, 20*ms
		p.kinds, p.thinkTime, p.operations, p.gossipClocks = kindMixes[1], 60*ms, 60, false
		p.faultInterval, p.faultMix, p.shortDowntime, p.maxDowntime, p.lateRate, p.slowSyncRate, p.dropRate = 300*ms, []fault{crashNode}, 2*time.Second, 4*time.Second, 0, 0, 0
	}},
	{"one, two, three", func(r *rand.Rand, p *profile) { // replica sets grow and shrink
		movesProfile(r, p)
		p.setSizes, p.nodes, p.replicas = []int{1, 2, 3}, 3+r.IntN(2), pick(r, 1, 3)
	}},
	{"catch-up", func(r *rand.Rand, p *profile) { // nodes that missed writes copy whole leaves, during deletes and purges
		ms := time.Millisecond
		p.roundInterval, p.repairInterval, p.repairStallRate, p.purgeInterval = 25*ms, 0, pick(r, 100, 300), pick[time.Duration](r, 10, 40)*ms
		p.nodes, p.replicas, p.keys, p.coldKeys, p.leaves = 5, pick(r, 3, 3, 5), 2+r.IntN(3), 2, r.IntN(2)
		p.floorLag, p.maxStall, p.kinds = pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 50, 200)*ms, pick(r, kindMixes[0], kindMixes[1], kindMixes[5])
		p.lateRate, p.maxLateDelay, p.slowSyncRate, p.dropRate = pick(r, 0, 40), 150*ms, 0, pick(r, 30, 100)
		p.thinkTime, p.roundTimeout, p.operations, p.gossipClocks = pick[time.Duration](r, 40, 150)*ms, 100*ms, 30+r.IntN(30), false
		p.faultInterval, p.faultMix, p.maxClockJump = 200*ms, []fault{stallNode, crashNode, cutLink, clockJump}, 500*ms
		p.damageRate, p.wipeRate = 0, 0 // a listing can make a damaged leaf suspect, and only other profiles repair leaves
	}},
	{"window", func(r *rand.Rand, p *profile) { // delays may exceed register.PromiseWindow, after which promises are forgotten
		p.thinkTime, p.lateRate, p.maxLateDelay, p.slowSyncRate, p.maxSlowSync = 2*time.Second, 100, 2*register.PromiseWindow, 100, 2*register.PromiseWindow
		p.maxStall, p.faultMix, p.faultInterval = 3*register.PromiseWindow, []fault{stallNode, crashNode, cutLink}, 2*time.Second
		p.repairInterval, p.repairStallRate, p.keys = pick(r, 0, 500*time.Millisecond), 300, 1
		p.operations = 10 + r.IntN(20)
	}},
}

// movesProfile makes partitions move. It disables the faults that destroy durable data, so any data loss must come from
// a move.
func movesProfile(r *rand.Rand, p *profile) {
	ms := time.Millisecond
	p.moveInterval, p.setSizes, p.replicas, p.nodes = pick[time.Duration](r, 30, 100)*ms, []int{3}, 3, 4+r.IntN(2)
	p.keys, p.coldKeys, p.operations, p.thinkTime = 1+r.IntN(2), 2, 20+r.IntN(40), pick[time.Duration](r, 10, 40, 150)*ms
	p.damageRate, p.wipeRate, p.tamperRate, p.diskErrorRate, p.epochInterval, p.skewedClocks = 0, 0, 0, 0, 0, false
	p.lateRate, p.maxLateDelay, p.dropRate = pick(r, 0, 40, 150), pick[time.Duration](r, 150, 400, 2000)*ms, pick(r, 0, 30)
	p.faultMix, p.faultInterval, p.maxClockJump = []fault{stallNode, crashNode, cutLink, slowNode}, pick[time.Duration](r, 0, 100, 400)*ms, time.Second
}

// chooseProfile returns the named profile for a run. If name is empty, the seed chooses the profile.
func chooseProfile(r *rand.Rand, name string) profile {
	p := defaultProfile(r)
	if i := r.IntN(2 * len(profiles)); name == "" && i < len(profiles) {
		name = profiles[i].name
	}
	for _, preset := range profiles {
		if preset.name == name {
			p.name = name
			preset.apply(r, &p)
		}
	}
	p.nodes = max(p.nodes, p.replicas)
	return p
}
