package simulation

import (
	"math/rand/v2"
	"time"

	"github.com/estorajed/estorajed/internal/register"
)

// A profile sets the conditions of one run: how many nodes and clients there are, what the clients do, and what fails
// how often. Rates are in thousandths. Named profiles combine rare events that would hardly ever coincide by chance.
type profile struct {
	name string

	// keys is the number of keys that the clients use. cold is the number of extra keys, which are written only once,
	// before the faults start.
	nodes, replicas, keys, cold int
	clients, operations         int           // the number of clients; the number of operations per client
	think                       time.Duration // the longest pause between two operations of a client
	patience                    time.Duration // how long a client waits for an answer
	kinds                       []kind        // operations to choose from; listing one twice doubles its chance

	gossip                bool // all messages carry the sender's time, even where the protocol does not need it
	drop, duplicate, late int  // rates of lost, duplicated and late messages
	lateMax               time.Duration
	sync, syncLate        time.Duration // the maximum durations of a normal sync and of a slow sync
	slowSync              int           // rate of slow syncs
	roundLimit            time.Duration
	// A node raises its ceiling (the durable upper bound on its ballots) to its current time plus ahead.
	ahead   time.Duration
	segment int64 // entries in a journal segment
	// staged is the rate of values that are staged at the replicas instead of being sent with the accept.
	staged int
	// assignments is the maximum number of coordinators that one write is offered to. otherCoordinator is the chance, in
	// percent, that a random node is picked as coordinator instead of the first live replica.
	assignments, otherCoordinator int
	wait                          time.Duration // the longest wait for a coordinator
	interrupts                    int           // rate of proposals during which the coordinator crashes or stalls
	crashSoon                     int           // rate of crashes shortly after a node has promised or stored something
	faults                        time.Duration // average time between two faults; 0 disables them
	list                          []fault       // the faults to choose from; listing one twice makes it twice as likely
	stall                         time.Duration // the longest pause of a node, apart from the fault stallForGood
	jump                          time.Duration // the largest jump of a wall clock
	skewedClocks                  bool          // some clocks jump so far ahead that other nodes reject their timestamps
	repairs                       time.Duration // average time between two repairs of stale copies; 0 disables them
	// purges is the average time between two attempts to purge a tombstone. mends is the average time between two
	// repairs of damaged copies. A value of 0 disables that activity.
	purges, mends time.Duration
	repairStall   int // rate of repairs and purges that stall before they act
	// window is how far a node's floor lags behind its clock. A node refuses ballots at or below its floor.
	// The lag is at most register.PromiseWindow. If window is 0, the lag equals register.PromiseWindow.
	window time.Duration
	wipes  int           // rate of crashes after which the disk is wiped or rolled back
	moves  time.Duration // average time between two steps of partition moves; 0 disables moves
	sizes  []int         // the possible sizes of the replica set that a partition moves to
	epochs time.Duration // average time between two epochs; if 0, only moves change the epoch
	// tampering is the rate at which a key's file vanishes or reverts soon after a write. It is also the rate of
	// crashes after which files are tampered with.
	tampering      int
	leaves         int // number of digest leaves that the keys share; if 0, each key has its own
	damages        int // chance, every 30 ms, that a copy is damaged
	majorityDamage int // chance of allowing damage that leaves a key without a majority of intact copies
	diskErrors     int // rate of failing disk calls
	// Most downtimes after a crash last at most downFirst. The others last at most downMax.
	downFirst, downMax time.Duration
}

// defaultProfile returns a profile with random settings. Named profiles override some of them.
func defaultProfile(r *rand.Rand) profile {
	ms := time.Millisecond
	p := profile{
		name: "mixed", nodes: 3 + r.IntN(5), replicas: pick(r, 3, 3, 3, 5, 1), keys: 1 + r.IntN(3), cold: r.IntN(3),
		clients: 2 + r.IntN(4), operations: 10 + r.IntN(40), think: pick[time.Duration](r, 2, 10, 40, 300) * ms, patience: pick[time.Duration](r, 2, 8) * time.Second,
		kinds:  kindMixes[r.IntN(len(kindMixes))],
		gossip: r.IntN(2) == 0,
		drop:   pick(r, 0, 10, 30, 100), duplicate: pick(r, 0, 20, 60), late: pick(r, 0, 10, 60),
		lateMax: pick(r, 150*ms, 2*time.Second, 2*register.PromiseWindow),
		sync:    pick[time.Duration](r, 1, 4) * ms, slowSync: pick(r, 0, 10, 100), syncLate: pick(r, 100*ms, 3*time.Second, 2*register.PromiseWindow),
		roundLimit: pick[time.Duration](r, 100, 1000) * ms, ahead: pick[time.Duration](r, 300, 6000) * ms, segment: pick[int64](r, 8, 30, 200), staged: pick(r, 0, 0, 200),
		assignments: pick(r, 1, 2, 4, 6), otherCoordinator: pick(r, 0, 30, 100), wait: pick[time.Duration](r, 50, 300, 2000) * ms,
		interrupts: pick(r, 0, 0, 10, 50), crashSoon: pick(r, 0, 0, 2, 10),
		faults: pick[time.Duration](r, 0, 60, 200, 600, 1500) * ms, list: everyFault,
		stall: pick(r, 200*ms, 3*time.Second, 3*register.PromiseWindow), jump: pick(r, time.Second, 30*time.Second, 20*time.Hour),
		repairs: pick[time.Duration](r, 0, 0, 30, 200) * ms, repairStall: pick(r, 0, 150, 400), epochs: pick[time.Duration](r, 0, 0, 300, 3000) * ms,
		damages: pick(r, 0, 0, 0, 10), majorityDamage: pick(r, 0, 0, 300), diskErrors: 0,
		purges: pick[time.Duration](r, 0, 20, 100) * ms, mends: pick[time.Duration](r, 30, 300) * ms, wipes: pick(r, 0, 0, 30),
		window:    pick[time.Duration](r, 0, 0, 60, 150, 400) * ms,
		downFirst: 30 * ms, downMax: pick(r, 300*ms, 4*time.Second),
	}
	p.replicas = min(p.replicas, p.nodes-1+p.nodes%2) // must be odd
	return p
}

// pick returns one of the given values at random.
func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// profiles are the named profiles. Each modifies the default profile. Half of the runs use the unmodified default,
// named "mixed".
var profiles = []struct {
	name  string
	shape func(r *rand.Rand, p *profile)
}{
	{"calm", func(r *rand.Rand, p *profile) { // contention without faults, to measure how often outcomes are unknown
		p.drop, p.duplicate, p.late, p.slowSync, p.interrupts, p.crashSoon, p.faults, p.damages = 0, 0, 0, 0, 0, 0, 0, 0
		p.epochs, p.repairs, p.staged, p.wait, p.patience = 0, 0, 0, 2*time.Second, 8*time.Second
		p.purges, p.window, p.wipes = 0, 0, 0
		p.keys, p.cold, p.replicas, p.nodes, p.think = 1, 0, 3, 5, 5*time.Millisecond
		p.roundLimit, p.kinds = time.Second, kindMixes[0]
	}},
	{"promises", func(r *rand.Rand, p *profile) { // nodes crash after promises, and messages are late
		p.crashSoon, p.late, p.drop, p.lateMax = 80, 100, pick(r, 80, 200), 150*time.Millisecond
		p.faults, p.epochs, p.repairs, p.keys, p.replicas, p.kinds = 0, 0, 0, 1, 3, pick(r, kindMixes[0], kindMixes[2])
		p.think, p.ahead, p.downMax, p.roundLimit = pick[time.Duration](r, 2, 10)*time.Millisecond, 300*time.Millisecond, 100*time.Millisecond, 100*time.Millisecond
	}},
	{"slow disks", func(r *rand.Rand, p *profile) { // rounds time out before accepts become durable
		p.slowSync, p.syncLate, p.drop, p.roundLimit = 500, pick(r, 200*time.Millisecond, 2*time.Second), pick(r, 30, 150), 100*time.Millisecond
		p.keys, p.think, p.replicas = 1, pick[time.Duration](r, 2, 10)*time.Millisecond, 3
	}},
	{"takeover", func(r *rand.Rand, p *profile) { // coordinators crash or stall during a write
		p.assignments, p.otherCoordinator, p.wait = 3+r.IntN(4), pick(r, 50, 100), pick[time.Duration](r, 15, 40, 120)*time.Millisecond
		p.interrupts, p.drop, p.late, p.lateMax = pick(r, 20, 100, 250), pick(r, 0, 30, 150), pick(r, 0, 60, 200), pick[time.Duration](r, 60, 150, 400)*time.Millisecond
		p.keys, p.think, p.stall, p.roundLimit = 1, pick[time.Duration](r, 2, 10, 40)*time.Millisecond, pick[time.Duration](r, 60, 150, 400)*time.Millisecond, 100*time.Millisecond
		p.list, p.replicas, p.nodes = []fault{stallOne, stallOne, crashOne, cutOne}, 3, 4+r.IntN(3)
		p.kinds = kindMixes[r.IntN(len(kindMixes))]
	}},
	// Forwarded writes are duplicated, and arrive late at coordinators that have crashed in the meantime.
	{"duplicate hand-overs", func(r *rand.Rand, p *profile) {
		p.duplicate, p.late, p.lateMax, p.drop = 300, 300, pick[time.Duration](r, 100, 400)*time.Millisecond, pick(r, 0, 30)
		p.assignments, p.otherCoordinator, p.wait, p.interrupts, p.faults = 2+r.IntN(3), 100, 2*time.Second, pick(r, 50, 150), 0
		p.keys, p.think, p.replicas, p.roundLimit, p.clients = 1, 2*time.Millisecond, 3, 100*time.Millisecond, 5
		p.kinds, p.downFirst, p.downMax, p.slowSync = pick(r, kindMixes[0], kindMixes[5]), 15*time.Millisecond, 30*time.Millisecond, 0
		p.operations = 40 + r.IntN(40)
	}},
	{"put if absent", func(r *rand.Rand, p *profile) { // deletes and conditional puts compete, and messages are lost
		p.kinds, p.keys, p.think, p.drop = pick(r, kindMixes[1], kindMixes[3]), 1, pick[time.Duration](r, 2, 10)*time.Millisecond, pick(r, 80, 200, 300)
		p.late, p.lateMax, p.faults, p.roundLimit, p.replicas = 100, 150*time.Millisecond, 0, 100*time.Millisecond, 3
		p.crashSoon, p.interrupts = pick(r, 0, 20), pick(r, 0, 50)
	}},
	{"repair", func(r *rand.Rand, p *profile) { // repairs race with client writes to the same key
		p.repairs, p.repairStall, p.keys, p.think = pick[time.Duration](r, 3, 10, 30)*time.Millisecond, pick(r, 0, 200), 1, pick[time.Duration](r, 2, 10)*time.Millisecond
		p.late, p.drop, p.lateMax, p.replicas, p.clients = pick(r, 100, 300), pick(r, 30, 80, 150), 150*time.Millisecond, pick(r, 3, 5), 5
		p.otherCoordinator, p.roundLimit, p.slowSync, p.faults = 100, 100*time.Millisecond, 0, pick[time.Duration](r, 0, 300)*time.Millisecond
	}},
	{"clocks", func(r *rand.Rand, p *profile) { // wall clocks jump by hours, sometimes beyond the allowed skew
		p.list, p.faults, p.jump = []fault{jumpOne, jumpOne, crashOne, stallOne}, 30*time.Millisecond, 20*time.Hour
		p.skewedClocks, p.nodes, p.damages, p.wipes = r.IntN(2) == 0, 5+r.IntN(3), 0, 0
	}},
	{"damage", func(r *rand.Rand, p *profile) { // copies are damaged
		p.damages, p.replicas, p.segment, p.keys = 60, pick(r, 3, 5), 8, 1+r.IntN(2)
		p.cold, p.nodes, p.drop = 2, 5+r.IntN(3), pick(r, 0, 30)
	}},
	{"purge", func(r *rand.Rand, p *profile) { // tombstones are purged while messages are late and repairs stall
		ms := time.Millisecond
		p.purges, p.repairs, p.repairStall, p.keys = 10*ms, pick[time.Duration](r, 10, 40)*ms, 400, 1
		p.window, p.stall, p.kinds = pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 100, 400)*ms, pick(r, kindMixes[1], kindMixes[4], kindMixes[5])
		p.late, p.lateMax, p.slowSync, p.syncLate = pick(r, 40, 150), pick[time.Duration](r, 150, 400)*ms, pick(r, 0, 100), 100*ms
		p.think, p.drop, p.replicas, p.roundLimit, p.operations = pick[time.Duration](r, 40, 150, 400)*ms, pick(r, 0, 30), 3, 100*ms, 40+r.IntN(40)
		p.clients = 2 + r.IntN(2)
		p.faults, p.list = pick[time.Duration](r, 0, 200)*ms, []fault{stallOne, crashOne, cutOne, slowNode, jumpOne}
		p.jump, p.epochs, p.gossip, p.cold, p.damages = 500*ms, pick[time.Duration](r, 0, 0, 300)*ms, false, 0, pick(r, 0, 0, 30)
	}},
	{"long absence", func(r *rand.Rand, p *profile) { // nodes are away for weeks to a year, while others delete, repair and purge
		ms := time.Millisecond
		p.list, p.faults = []fault{awayOne, awayOne, awayOne, crashOne, cutOne, stallOne}, pick[time.Duration](r, 200, 600)*ms
		p.nodes, p.replicas, p.keys, p.cold = 3+r.IntN(2), 3, 1+r.IntN(2), r.IntN(2)
		p.purges, p.repairs, p.repairStall = pick[time.Duration](r, 20, 60)*ms, pick[time.Duration](r, 0, 60, 200)*ms, pick(r, 0, 200)
		p.window, p.stall, p.kinds = pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 100, 400)*ms, pick(r, kindMixes[1], kindMixes[4], kindMixes[5])
		p.late, p.lateMax, p.slowSync, p.drop = pick(r, 0, 40), pick[time.Duration](r, 150, 400)*ms, 0, pick(r, 0, 30)
		p.think, p.roundLimit, p.operations, p.patience = pick[time.Duration](r, 40, 150, 400)*ms, 100*ms, 30+r.IntN(40), 2*time.Second
		p.damages, p.wipes, p.epochs = pick(r, 0, 0, 30), 0, pick[time.Duration](r, 0, 0, 300)*ms
	}},
	{"mend", func(r *rand.Rand, p *profile) { // damaged copies are replaced during writes, purges and repairs
		ms := time.Millisecond
		p.damages, p.mends, p.repairStall, p.keys, p.cold = 1000, 15*ms, pick(r, 100, 400), 1, 0
		p.segment, p.replicas, p.nodes = 8, pick(r, 3, 3, 5), 5+r.IntN(2)
		p.late, p.lateMax, p.drop, p.slowSync, p.syncLate = pick(r, 40, 150), 150*ms, pick(r, 0, 30, 80), 100, 100*ms
		p.think, p.roundLimit, p.stall, p.operations = pick[time.Duration](r, 5, 20, 60)*ms, 100*ms, pick[time.Duration](r, 100, 400)*ms, 40+r.IntN(40)
		p.purges, p.window, p.repairs = pick[time.Duration](r, 0, 15)*ms, pick[time.Duration](r, 60, 150)*ms, pick[time.Duration](r, 0, 20)*ms
		p.kinds, p.faults = pick(r, kindMixes[0], kindMixes[1], kindMixes[5]), pick[time.Duration](r, 0, 200)*ms
		p.list = []fault{stallOne, crashOne, cutOne, slowNode}
	}},
	// Keys lose their majority of intact copies, and are overwritten during other writes and repairs.
	{"majority damage", func(r *rand.Rand, p *profile) {
		ms := time.Millisecond
		p.damages, p.majorityDamage, p.mends, p.repairStall, p.keys, p.cold = 1000, pick(r, 200, 1000), pick[time.Duration](r, 15, 100, 400)*ms, pick(r, 0, 200), 1, 0
		p.segment, p.replicas, p.nodes, p.wipes = 8, pick(r, 3, 3, 3, 5, 1), 5+r.IntN(2), 0
		p.late, p.lateMax, p.drop, p.slowSync, p.syncLate = pick(r, 0, 40, 150), 150*ms, pick(r, 0, 30, 150), pick(r, 0, 100), 100*ms
		p.think, p.roundLimit, p.stall, p.operations = pick[time.Duration](r, 5, 20, 60)*ms, 100*ms, pick[time.Duration](r, 100, 400)*ms, 40+r.IntN(40)
		p.assignments, p.otherCoordinator, p.wait, p.interrupts = pick(r, 1, 3, 4), pick(r, 0, 50), pick[time.Duration](r, 40, 120, 2000)*ms, pick(r, 0, 20, 100)
		p.purges, p.window, p.repairs = pick[time.Duration](r, 0, 0, 15)*ms, pick[time.Duration](r, 0, 60, 150)*ms, pick[time.Duration](r, 0, 0, 20)*ms
		p.kinds, p.faults = kindMixes[r.IntN(len(kindMixes))], pick[time.Duration](r, 0, 200)*ms
		p.list = []fault{stallOne, crashOne, cutOne, slowNode}
	}},
	// Key files vanish or revert. Scrubs detect that, and the suspect leaves are repaired.
	{"scrub", func(r *rand.Rand, p *profile) {
		ms := time.Millisecond
		p.tampering, p.leaves, p.mends, p.repairStall, p.damages = pick(r, 60, 200, 500), pick(r, 1, 1, 2, 8), 300*ms, pick(r, 0, 150, 400), pick(r, 0, 0, 20)
		p.keys, p.cold, p.replicas, p.nodes, p.wipes = 1+r.IntN(6), r.IntN(3), pick(r, 3, 3, 5), 5+r.IntN(3), 0
		p.think, p.operations, p.clients, p.segment = pick[time.Duration](r, 100, 500, 1200)*ms, 20+r.IntN(40), 2+r.IntN(3), pick[int64](r, 8, 30)
		p.late, p.lateMax, p.drop = pick(r, 0, 0, 40, 150), pick(r, 150*ms, 2*time.Second, 8*time.Second), pick(r, 0, 0, 30, 150)
		p.slowSync, p.syncLate, p.stall = pick(r, 0, 0, 100, 300), pick(r, 100*ms, time.Second, 8*time.Second), pick(r, 400*ms, 3*time.Second, register.PromiseWindow)
		p.purges, p.window, p.repairs = pick[time.Duration](r, 0, 50, 200)*ms, pick[time.Duration](r, 0, 60, 150)*ms, pick[time.Duration](r, 0, 200)*ms
		p.kinds, p.faults = kindMixes[r.IntN(len(kindMixes))], pick[time.Duration](r, 0, 200, 600)*ms
		p.list = []fault{stallOne, crashOne, crashOne, crashAtDisk, cutOne, slowNode, slowOne}
	}},
	{"first writes", func(r *rand.Rand, p *profile) { // files of new keys vanish, and other replicas learn of these keys late
		ms := time.Millisecond
		p.tampering, p.leaves, p.mends, p.repairStall, p.damages, p.wipes = 700, 8, 15*ms, 0, 0, 0
		p.keys, p.cold, p.replicas, p.nodes, p.clients, p.operations = 8, 0, 3, 5, 4, 8+r.IntN(8)
		p.slowSync, p.syncLate, p.sync, p.roundLimit, p.drop, p.late = 400, pick(r, 400*ms, time.Second), ms, time.Second, pick(r, 80, 200), 0
		p.think, p.kinds, p.faults, p.repairs, p.epochs, p.crashSoon, p.interrupts = 150*ms, kindMixes[r.IntN(len(kindMixes))], 0, 0, 0, 0, 0
		p.purges, p.window, p.diskErrors = pick(r, 0, 20*ms), pick(r, 0, 60*ms), 0
	}},
	{"amnesia", func(r *rand.Rand, p *profile) { // nodes come back with an empty disk, or with an older one
		p.wipes, p.faults, p.list, p.replicas, p.nodes = 400, 60*time.Millisecond, []fault{crashOne, crashOne, stallOne}, pick(r, 3, 5), 5+r.IntN(3)
	}},
	{"failing disks", func(r *rand.Rand, p *profile) { // syncs fail, and disks are full
		p.diskErrors, p.segment = pick(r, 2, 10), 8
		p.list, p.faults = []fault{fullOne, fullOne, slowNode, crashOne}, 200*time.Millisecond
	}},
	{"epochs", func(r *rand.Rand, p *profile) { // the ring's table changes, but no set of replicas does
		p.epochs, p.crashSoon = pick[time.Duration](r, 20, 100)*time.Millisecond, pick(r, 0, 10)
	}},
	{"moves", func(r *rand.Rand, p *profile) { // partitions move while clients write and nodes crash
		movesProfile(r, p)
	}},
	{"moves and purges", func(r *rand.Rand, p *profile) { // partitions move while tombstones are purged early
		ms := time.Millisecond
		movesProfile(r, p)
		p.purges, p.repairs, p.repairStall, p.window = 10*ms, pick[time.Duration](r, 10, 40)*ms, pick(r, 0, 200), pick[time.Duration](r, 60, 150)*ms
		p.kinds, p.think, p.gossip = pick(r, kindMixes[1], kindMixes[4], kindMixes[5]), pick[time.Duration](r, 40, 150)*ms, false
	}},
	// Partitions move while slow syncs make coordinators time out on accepts.
	{"moves on slow disks", func(r *rand.Rand, p *profile) {
		movesProfile(r, p)
		p.slowSync, p.syncLate, p.drop, p.roundLimit = 300, pick(r, 200*time.Millisecond, 2*time.Second), pick(r, 30, 150), 100*time.Millisecond
	}},
	// Nodes leave a partition while they are down, and rejoin it after deletes and purges.
	{"there and back", func(r *rand.Rand, p *profile) {
		ms := time.Millisecond
		movesProfile(r, p)
		p.moves, p.nodes, p.keys, p.cold, p.window, p.purges, p.repairs = pick[time.Duration](r, 60, 150)*ms, 4, 2, 0, 60*ms, 5*ms, 20*ms
		p.kinds, p.think, p.operations, p.gossip = kindMixes[1], 60*ms, 60, false
		p.faults, p.list, p.downFirst, p.downMax, p.late, p.slowSync, p.drop = 300*ms, []fault{crashOne}, 2*time.Second, 4*time.Second, 0, 0, 0
	}},
	{"one, two, three", func(r *rand.Rand, p *profile) { // replica sets grow and shrink
		movesProfile(r, p)
		p.sizes, p.nodes, p.replicas = []int{1, 2, 3}, 3+r.IntN(2), pick(r, 1, 3)
	}},
	{"window", func(r *rand.Rand, p *profile) { // delays may exceed register.PromiseWindow, after which promises are forgotten
		p.think, p.late, p.lateMax, p.slowSync, p.syncLate = 2*time.Second, 100, 2*register.PromiseWindow, 100, 2*register.PromiseWindow
		p.stall, p.list, p.faults = 3*register.PromiseWindow, []fault{stallOne, crashOne, cutOne}, 2*time.Second
		p.repairs, p.repairStall, p.keys = pick(r, 0, 500*time.Millisecond), 300, 1
		p.operations = 10 + r.IntN(20)
	}},
}

// movesProfile makes partitions move. It disables the faults that destroy durable data, so any data loss must come from
// a move.
func movesProfile(r *rand.Rand, p *profile) {
	ms := time.Millisecond
	p.moves, p.sizes, p.replicas, p.nodes = pick[time.Duration](r, 30, 100)*ms, []int{3}, 3, 4+r.IntN(2)
	p.keys, p.cold, p.operations, p.think = 1+r.IntN(2), 2, 20+r.IntN(40), pick[time.Duration](r, 10, 40, 150)*ms
	p.damages, p.wipes, p.tampering, p.diskErrors, p.epochs, p.skewedClocks = 0, 0, 0, 0, 0, false
	p.late, p.lateMax, p.drop = pick(r, 0, 40, 150), pick[time.Duration](r, 150, 400, 2000)*ms, pick(r, 0, 30)
	p.list, p.faults, p.jump = []fault{stallOne, crashOne, cutOne, slowNode}, pick[time.Duration](r, 0, 100, 400)*ms, time.Second
}

// chooseProfile returns the named profile for a run. If name is empty, the seed chooses the profile.
func chooseProfile(r *rand.Rand, name string) profile {
	p := defaultProfile(r)
	if i := r.IntN(2 * len(profiles)); name == "" && i < len(profiles) {
		name = profiles[i].name
	}
	for _, known := range profiles {
		if known.name == name {
			p.name = name
			known.shape(r, &p)
		}
	}
	p.nodes = max(p.nodes, p.replicas)
	return p
}
