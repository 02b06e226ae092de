// Package simulation runs a whole cluster of the product's own code in one goroutine, driven by a random seed.
//
// The product's code makes all decisions:
//
//   - at coordinators: register.Operation and register.Delegation
//   - at replicas: register.Acceptor, Request and Clock, and the store with its journal, key files and checkpoints
//     (store.Stepped)
//   - in repair: repair.CopyRepair, LeafRepair, Comparison and Verification
//   - in lists: listing.Cursor and Round, replica.Scanner, and the store's index
//   - in the ring: ring.Advance
//
// The simulation supplies the environment: time, network, disks (store/disktest) and crashes. Small drivers execute the
// steps that the product's code asks for. They replace the goroutines of packages coordinator, replica and repair. All
// randomness comes from one generator, so a seed identifies a run and reproduces its failure.
//
// Clients put, delete and read, with and without conditions. They record each operation's start time and result. At the
// end all faults stop, every node is asked for every key, and each key's history must be linearizable. In addition, a
// checker for each key (checker.go) inspects all nodes and tests these invariants at each step:
//
//   - All records with the same version have the same content.
//   - Nothing that was chosen (stored durably by a quorum) is lost.
//   - Clients are told only of versions that were chosen.
//   - A write has no effect if its client was told that nothing happened.
//
// In some runs a client lists the keys (lists.go). What a list shows of a key counts as a read of that key.
//
// In some runs partitions move between nodes (moves.go). ring.Advance computes each new ring table, and
// repair.Verification decides when a node has caught up. Whenever a partition passes to a new replica set, a majority
// of that set must hold the newest chosen record of each key.
//
// Key files may also vanish, or revert to an older state, without the node's knowledge (tamper.go). The product
// guarantees nothing about such keys until a scrub (a background check of all key files) has covered them. A real node
// would still answer requests for these keys, but the simulated node holds the requests back until that scrub. Keys are
// grouped into leaves, each with one hash in its partition's digest. The scrub marks a leaf as suspect if its hash does
// not match its files. repair.LeafRepair then repairs the leaf's keys and clears the mark (leaf.go). A run with such
// tampering ends when no leaf is suspect and all digests are equal (converge.go).
//
// A key may have more damaged copies than the cluster can tolerate. The key is then unreadable until a blind write
// replaces it. A blind write is an unconditional write that proceeds without knowing the previous state. So the checker
// does not count a chosen state as lost if a blind write with a higher ballot replaces it. After the faults, unreadable
// keys are rewritten (unreadable.go).
//
// Some bugs need several rare events at once. Profiles (profile.go) are presets that make such coincidences likely. In
// addition, a scripted scenario keeps nodes offline for a year (absence_test.go). mutants_test.go injects deliberate
// bugs and checks that the tests catch each one.
//
// Read world.go first: world.run shows the phases of a run.
package simulation
