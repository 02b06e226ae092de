// Package cluster keeps what all nodes must agree on: the cluster's settings, its members and their numbers, and the
// ring table.
//
// The agreement comes from etcd, which uses Raft (Ongaro and Ousterhout, 'In Search of an Understandable Consensus
// Algorithm', 2014). etcd runs inside some of the nodes, the voters. All nodes are clients of the voters. etcd holds no
// user data and is not on the request path. So while it is slow or down, reads and writes go on; only the membership
// and the ring cannot change. Three things follow:
//
//   - A restart needs no answer from etcd: Run begins with what the data directory remembers.
//   - If the etcd inside this node fails, the process keeps serving. The supervisor starts etcd again. Status.Trouble
//     says what the operator should do.
//   - The timeouts here are long.
//
// A new cluster forms once, in this order:
//
//	meet       new voters answer each other on the peer port, before any of them starts its etcd
//	agree      the first proposal of settings wins, by a transaction; all other nodes adopt it or refuse to start
//	register   each node takes a number that no node ever had, and stores who and where it is
//	plan       once every node of -initialCluster has registered, the first table is made
//
// The first step prevents a failure that etcd may miss. A voter that lost its files, and starts with its old command,
// has the same identity but no memory of its votes. etcd notices that only if another voter happens to answer at that
// moment. Here, a voter without files starts its etcd only after every other voter has answered. The answers tell
// whether the cluster exists already.
//
// A node can join later: it registers in the same way, and adopts the settings. The next ring table gives it partitions
// (package rebalance). membership.go says how nodes leave, and how a lost one is replaced. autopilot.go adds and
// removes voters as nodes come and go. wishes.go stores what operators ask for, such as a drain.
//
// A watch reports later changes, but it may fall behind without failing. So the node repeats a full linearizable read
// once per watchPeriod, and whenever the watch breaks.
//
// Where to read on: cluster.go has the API, and agreement.go lists what etcd stores. form.go creates a cluster, and
// watch.go follows it. supervisor.go starts and restarts this node's etcd (server.go).
package cluster
