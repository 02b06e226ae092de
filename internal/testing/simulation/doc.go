// Package simulation runs a whole cluster of the product's own code in one goroutine, from a seed.
//
// The product's code makes all decisions:
//
//   - at coordinators: register.Operation and register.Delegation
//   - at replicas: register.Acceptor, Request and Clock, and the store with its journal, key files and checkpoints
//     (store.Stepped)
//   - in repair: repair.CopyRepair, LeafRepair, PurgeRetries, Comparison and Verification
//   - in the ring: ring.Advance
//
// The simulation supplies their surroundings: time, network, disks (store/disktest) and crashes. Thin runners carry out
// the steps, as the goroutines of packages coordinator, replica and repair do. All randomness comes from one generator,
// so a seed names a run and reproduces its failure.
//
// Clients put, delete and read, with and without conditions. They record when each operation began and what the answer
// was. At the end all faults stop, every node is asked for every key, and each key's history must be linearizable
// (porcupine). Besides, a checker for each key (checker.go) sees all nodes at once and tests invariants at each step:
//
//   - No version has two contents.
//   - Nothing that was chosen is lost.
//   - Clients are told only of versions that were chosen.
//   - A write has no effect if its client was told that nothing happened.
//
// In some runs partitions move between nodes (moves.go). ring.Advance decides on the tables, and repair.Verification on
// when a node's copies are complete. Whenever a new set takes over, a majority of that set must hold everything that
// was chosen.
//
// Key files may also vanish, or revert to an older state, without the node's knowledge (tamper.go). The product
// promises nothing about such keys until a scrub has passed over them, so until then the simulated node gives no answer
// about them. After the scrub their leaves are suspect, and repair.LeafRepair mends and clears them (leaf.go). A run
// with tampering ends when no leaf is in doubt any more and all digests are equal (settle.go).
//
// More copies of a key may be damaged than the cluster can lose. Then no acknowledged state can be read, until a write
// without a condition replaces it blindly. The checker lets such a write replace whatever turns out to have been chosen
// below its ballot. After the faults such keys are written anew (unreadable.go).
//
// Rare events would hardly ever coincide by chance. Profiles (profile.go) combine them, and a script takes nodes
// away for a year (absence_test.go). mutants_test.go tests the tests: it makes deliberate bugs, and each must be
// caught.
//
// Read world.go first: its method run shows the course of a run.
package simulation
