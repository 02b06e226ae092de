// Package virtual tests the product's concurrent code by running whole clusters under random faults. That code consists
// of the coordinators, replicas, repairers and stores, which drive the protocol's state machines. The tests exercise
// hedged requests, deadlines, one coordinator taking over a write from another, and staging (uploading a long value
// ahead of its write). The stores run on simulated disks.
//
// Package simulation drives the state machines one event at a time. This package instead runs a node's real goroutines
// inside a testing/synctest bubble. Time in the bubble passes only while all goroutines wait, so hours of delays take
// seconds.
//
// An in-memory network connects the nodes (network.go, link.go). Messages are late, lost or duplicated, and links are
// cut in one direction or both. A node that is silent for peer.DownAfter is considered down. Nodes are killed or lose
// power, even during recovery, and restart from their disks. Nodes may also freeze for long enough that all timeouts
// expire. Their clocks are skewed, and their disks are slow, full or failing. Clients upload slowly, hang up, and use
// different timeouts (clients.go, faults.go).
//
// Porcupine checks that the clients' history is linearizable, including what their lists showed (lists.go).
// In some runs keys expire and are renewed, while one node's clock is wrong by hours (expiry.go).
// When the faults are over, the cluster must converge:
// every node can read every key, all copies are equal, nothing is left in staging, and all nodes are idle
// (converge.go). No goroutine may leak.
//
// Each node also serves the HTTP API over the product's chain of rules (server.go), and further nodes may join
// (join.go). TestUndo races writers, leases, Terraform's runs and the commands import, restore and destroy there, under
// -keep and a quota. A journal has each request's call and return. From these alone, the test works out which states a
// key can have had at a time, and judges the restores and the listed dates by that (undo_judge_test.go).
//
// TestAccess grows a cluster by invitations, and makes and revokes tokens, while nodes start from old images of their
// disks. It runs the packages access, invite and rollback, and judges them by the manual (access_judge_test.go).
//
// The random seed determines each client's load, and the faults and their times. It also determines each network path's
// sequence of delays and losses. But goroutines run in a different order each time, so those delays and losses may hit
// different messages. A seed that failed once is therefore likely, but not certain, to fail again.
//
// A node in these tests differs from a real node in three ways. First, a goroutine of a frozen node blocks only when it
// uses the disk, clock, network or clients. Until then it keeps running, and the node's timers still fire. Second, a
// starting node serves keys without asking whether its data directory is up to date. Only TestAccess needs that check.
// Its images set back the policy, the members and the progress, and leave the keys alone.
// Third, there is no etcd. The ring's table is a variable that all nodes can always reach.
package virtual
