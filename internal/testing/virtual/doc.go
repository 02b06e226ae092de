// Package virtual runs whole clusters of the product's concurrent code under random faults. That code surrounds the
// pure state machines: coordinators with their hedges, deadlines, takeovers and staged bodies; replicas; repairers; and
// the store with its runner, on a simulated disk.
//
// Package simulation drives the state machines one event at a time. Here the goroutines run as they do in a node, in a
// bubble of testing/synctest. Time in the bubble passes only while all goroutines wait, so hours of delays take
// seconds.
//
// An in-memory network connects the nodes (network.go, link.go). Messages are late, lost or duplicated, and links are
// cut in one direction or both. Nodes notice each other's silence after peer.DownAfter. Nodes are killed or lose their
// power, also during recovery, and come back from their disks. They freeze for longer than every time limit. Their
// clocks are wrong, and their disks slow, full or failing. Clients upload slowly, hang up, and differ in patience
// (clients.go, faults.go).
//
// Porcupine judges what the clients were told. When the faults are over, the cluster must come to rest: every node can
// read every key, all copies are equal, nothing is left in staging, and no node is still working (rest.go). No
// goroutine may be left.
//
// A seed sets the conditions: the load of each client, the faults and their times, and the random choices of each
// network path, as far as they are drawn in the same order. It does not set the order in which goroutines run. So a
// seed that failed once is likely, but not certain, to fail again.
//
// Two things differ from a real node. A frozen node stops only where it uses its disk, clock, network or clients: its
// goroutines run on in between, and its timers do not wait. And a starting node does not ask a majority whether its
// data directory is the newest, as package node does: here no disk is ever replaced by an older one.
package virtual
