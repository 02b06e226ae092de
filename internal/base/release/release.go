// Package release numbers what the releases can do, so that a feature can wait until all members have it.
package release

// A Level says what a member's release can do. Each level includes the lower ones. A feature that needs all members
// gets a new level.
type Level int

// Up to Restoring, level N is release 0.N.
const (
	First     Level = iota + 1
	Moves           // partitions move, and nodes join and leave
	Expiry          // keys expire, and clients wait for changes
	Versions        // earlier versions are kept, and hidden from lists and streams
	Markers         // a destroyed version leaves a marker, which no copy replaces
	Restoring       // the policy can keep clients out while a backup is loaded

	Policy        = Markers   // the cluster can hold the tokens and rules
	SharedHistory = Restoring // the nodes merge their histories of -keep
	Own           = Restoring // of this release
)
