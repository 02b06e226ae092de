// Package ring decides which nodes hold which keys, and when enough of them have answered.
//
// The hash space is cut into Q equal partitions. Q is a power of two and never changes. The top bits of a key's hash
// select its partition. A Table lists the holders of each partition: the present ones (Current) and, while the
// partition moves, the future ones (Next). Placement is therefore stored explicitly rather than computed from node
// names.
//
// This is the fixed-partition form of consistent hashing (DeCandia and others, 'Dynamo', SOSP 2007, section 6.2,
// strategy 3; the ring of OpenStack Swift). It separates membership from placement. Partitions move as a whole, balance
// is exact, and a table can be read, checked and copied like any other value.
//
// Plan makes the target table, called the plan, for a given set of members. Plan is a pure function, so any node can
// check a plan that it did not make. The type Votes counts the answers of a partition's holders (a Set) and reports
// when they form a quorum, even in the middle of a move (Ongaro, 'Consensus: Bridging Theory and Practice', 2014,
// section 4.3, joint consensus).
//
// Advance makes the intermediate tables that lead to the plan. In each step, it begins, completes or rolls back
// partition moves, based on the progress that the nodes have reported.
//
// Table.Redundancy says how many complete copies of a partition can be reached, and what requests for its keys get.
//
// A Table never changes once it is made. Tables may therefore share slices.
//
// # Invariants, and why they hold
//
// Quorums intersect. A set is the holders of one partition. Any two majorities of one set share a node, and Paxos
// (package register) needs no other guarantee from the ring (Lamport, 'The Part-Time Parliament', 1998). But a majority
// of the old holders might share no node with a majority of the new ones. So a move goes through a joint set, whose
// quorum needs a majority of Current and a majority of Next. Such a quorum shares a node with every quorum before,
// during and after the move. A node in both Current and Next has a vote in each.
//
// Each epoch has one table. The epoch is a table's version number. Each table replaces its predecessor in one etcd
// transaction, a compare-and-swap (package cluster). So no two tables have the same epoch, and a higher epoch is a
// later decision. Each node persists the newest table that it has seen, and loads that table at startup. Otherwise, a
// restarted node could use a quorum that the other nodes no longer use.
//
// Each set has an epoch, too: the epoch of the table in which the set's holders last changed. Every message to a
// replica names the set's epoch. The replica refuses the message if its own table gives the set another epoch (package
// replica). So a Paxos round uses one set from its first message to its last, and a new table disturbs only partitions
// whose holders changed. The order of the nodes within a set decides only which replicas are asked first. So the order
// may change while the set keeps its epoch.
//
// Keys stay in their partition. The partition is determined by the key's hash and Q, and neither changes during the
// life of a cluster. So only a new table can move a key, together with all other keys of its partition. The hash has a
// secret seed, so that no outsider can craft keys that all land in one partition.
//
// Plans move as few replicas as possible. Each node's share of the replicas is proportional to its weight, rounded up
// or down. An existing replica moves only if the move is needed to give each node its share, or to spread a partition
// across zones. The same members give the same plan on every node. The tests check plans by searching for better ones.
package ring
