package cluster

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/ring"
)

// Settings are fixed when the cluster is created.
type Settings struct {
	Cluster    string `json:"cluster"`   // the cluster's id: 32 hexadecimal digits
	HashSeed   uint64 `json:"hash_seed"` // at most 53 bits, so that every JSON reader keeps it exact
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	MaxVoters  int    `json:"max_voters"`
}

// validate returns an error if the settings allow no valid ring.
func (s Settings) validate() error {
	if _, err := ring.New(s.Partitions); err != nil {
		return refuse("-partitions %d: %v", s.Partitions, err)
	}
	if s.Replicas < 1 || s.Replicas > ring.ReplicasMax {
		return refuse("-replicas %d: use 1 to %d", s.Replicas, ring.ReplicasMax)
	}
	// While a partition moves, the ring table lists both its old and its new nodes. All partitions may move at once.
	if 2*s.Partitions*s.Replicas > ring.PlacesMax {
		return refuse("-partitions %d with -replicas %d: use half as many partitions", s.Partitions, s.Replicas)
	}
	return nil
}

// checkFlags returns a *RefusalError if fromFlags differs from the cluster's settings s. A field of fromFlags is 0 if
// its flag is unset; such fields are not compared.
func (s Settings) checkFlags(fromFlags Settings) error {
	for _, f := range []struct {
		flag        string
		fixed, want int
	}{
		{"partitions", s.Partitions, fromFlags.Partitions},
		{"replicas", s.Replicas, fromFlags.Replicas},
		{"max-voters", s.MaxVoters, fromFlags.MaxVoters},
	} {
		if f.want != 0 && f.fixed != f.want {
			return refuse("-%s is %d here, but %d in the cluster: this setting is fixed when the cluster is created, so start with -%s %d", f.flag, f.want, f.fixed, f.flag, f.fixed)
		}
	}
	return nil
}

// check validates c as far as possible without asking other nodes.
func (c Config) check() error {
	idx := slices.IndexFunc(c.Initial, func(i Initial) bool { return i.Name == c.Name })
	if len(c.Initial) > 0 && idx < 0 {
		return refuse("-initialCluster does not name this node, %q: add it to the list, or set -name to this node's name in the list", c.Name)
	}
	if idx >= 0 && c.Initial[idx].Port != c.PeerPort {
		return refuse("-initialCluster gives %s the port %d, but -etcd-peer-port is %d: make them the same", c.Name, c.Initial[idx].Port, c.PeerPort)
	}
	if c.StoredView != nil {
		return c.StoredView.Settings.checkFlags(c.Wanted)
	}
	if c.isJoining() {
		return nil
	}
	return c.Wanted.validate()
}
