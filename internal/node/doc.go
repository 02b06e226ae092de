// Package node builds one node from the parts in the other packages, and runs it.
//
// It is the only package that knows all of them. build.go stacks them from the bottom up: store, replica, coordinator,
// api. Package observe instruments each layer.
//
// The caller locks the data directory (package datadir), so no other process writes there. The node first binds its
// ports, so that a busy port is reported at once. Then it checks that the directory is its own, and not another node's.
// It stops from the top down (run.go).
//
// On its first start a node does not know its cluster, not even the seed for hashing keys. So the API opens before
// there is a store, to say what the node waits for (readiness.go). Everything else is built once the cluster has formed
// (form.go). The node then stores the agreed settings, members and ring table in its data directory. Later starts use
// this stored view, so they need no etcd quorum. etcd reports changes once it is available. Each change goes to disk
// before the node uses it. So a restart never brings back an older ring table than the node has used.
//
// Before the node and its etcd take part in the cluster, its peers confirm that its data directory was not rolled back
// (rollback.go).
//
// commands.go carries out the operator's commands, and status.go answers /_cluster_status.
package node
