package datadir

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/estorajed/estorajed/internal/model/ring"
)

const identityName = "identity"

// identitySize is the length to which the identity is padded with spaces, in bytes. It equals one file system block.
// Each write goes to the file "identity.new", which is then swapped with the file "identity". The old file remains as
// "identity.new", and the next write reuses its block. So replacing the identity needs no free space.
const identitySize = 4 << 10

// The format versions of the data directory as a whole.
const (
	identityFormat = 1
	// policyFormat is the same, in a cluster that holds the tokens. Releases that would serve without them refuse it.
	policyFormat = 2
)

// An Identity records which node and cluster own a data directory. It is stored as JSON and always replaced as a whole.
type Identity struct {
	Format        int         `json:"format"`
	Directory     string      `json:"directory"` // the directory's random ID: 32 hexadecimal digits
	Cluster       string      `json:"cluster"`   // the cluster's random ID; provisional while Node == 0
	Name          string      `json:"name"`
	Node          ring.NodeID `json:"node"`     // 0 until the cluster has assigned a number
	Start         uint64      `json:"start"`    // incarnation number: each start begins a new incarnation
	IncarnationID string      `json:"life"`     // the latest incarnation's random ID: 32 hexadecimal digits
	Served        Served      `json:"served"`   // the last incarnation that took part in the cluster
	Initialized   bool        `json:"laid_out"` // the store has created its files, so a missing file means data loss
	// HashSeed is the cluster-wide seed for hashing keys. It is random, so that outsiders cannot craft keys that all
	// fall into one partition.
	HashSeed   uint64 `json:"hash_seed"`
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	MaxVoters  int    `json:"max_voters"`
	// MemberSince is when the node founded or joined its cluster, in Unix milliseconds. Releases before 0.7 leave it 0.
	MemberSince int64 `json:"member_since,omitempty"`
}

// The Served type identifies one incarnation (one run of the node's process) that took part in the cluster.
type Served struct {
	Start         uint64 `json:"start"` // 0 if the node has never served
	IncarnationID string `json:"life"`
}

func (d *Dir) readIdentity() (*Identity, error) {
	id := &Identity{}
	err := load(d, identityName, id)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, d.checkEmpty()
	}
	if err != nil {
		return nil, err
	}
	if id.Format != identityFormat && id.Format != policyFormat {
		return nil, d.Errorf("has format %d, but this build supports only the formats %d and %d: run the build that wrote the directory", id.Format, identityFormat, policyFormat)
	}
	return id, nil
}

// Settings are the part of the identity that comes from the node's flags. A joining node leaves a numeric field at 0 to
// adopt the cluster's value.
type Settings struct {
	Name       string
	Partitions int
	Replicas   int
	MaxVoters  int
}

// RecordStart checks that the directory belongs to this node, and durably increments the incarnation number. Errors:
// *Error.
func (d *Dir) RecordStart(s Settings) error {
	if d.Identity == nil {
		d.Identity = newIdentity(s)
	}
	id := d.Identity
	if id.Node == 0 && !id.Initialized { // the node has joined no cluster yet, so its settings may still change
		id.Partitions, id.Replicas, id.MaxVoters = s.Partitions, s.Replicas, s.MaxVoters
		// etcd's files also contain the name, so the name is fixed once these files exist.
		if _, err := os.Stat(filepath.Join(d.Path, EtcdFolder)); errors.Is(err, fs.ErrNotExist) {
			id.Name = s.Name
		}
	}
	if id.Name != s.Name {
		return d.Errorf("belongs to node %q, not %q: start with -name %s, or give each node its own directory", id.Name, s.Name, id.Name)
	}
	for _, c := range []struct {
		flag         string
		stored, want int
	}{
		{"partitions", id.Partitions, s.Partitions},
		{"replicas", id.Replicas, s.Replicas},
		{"max-voters", id.MaxVoters, s.MaxVoters},
	} {
		if c.want != 0 && c.stored != c.want {
			return d.Errorf("belongs to a cluster with -%s %d, not %d: this setting is fixed when the cluster is created, so start with -%s %d", c.flag, c.stored, c.want, c.flag, c.stored)
		}
	}
	if id.Directory == "" { // the file comes from a release without cluster support
		id.Directory = randomID()
	}
	if id.IncarnationID == "" { // the file comes from a release without the IncarnationID field
		id.Served = Served{Start: id.Start}
	}
	id.Start++
	id.IncarnationID = randomID()
	return d.writeIdentity()
}

func newIdentity(s Settings) *Identity {
	var random [8]byte
	rand.Read(random[:]) // never fails: see crypto/rand
	return &Identity{
		Format: identityFormat, Directory: randomID(), Cluster: randomID(), Name: s.Name,
		HashSeed:   binary.LittleEndian.Uint64(random[:]) >> 11, // 53 bits, so that every JSON reader keeps it exact
		Partitions: s.Partitions, Replicas: s.Replicas, MaxVoters: s.MaxVoters,
	}
}

// randomID returns a unique ID of 32 random hexadecimal digits.
func randomID() string {
	var random [16]byte
	rand.Read(random[:]) // never fails: see crypto/rand
	return hex.EncodeToString(random[:])
}

// Join durably records the directory's cluster and node number. Errors: *Error.
func (d *Dir) Join(cluster string, hashSeed uint64, node ring.NodeID) error {
	id := d.Identity
	if id.Cluster == cluster && id.HashSeed == hashSeed && id.Node == node {
		return nil
	}
	// These values cannot change once set. The hash seed determines each key's partition, and the node has made its
	// Paxos promises under its node number.
	if id.Node != 0 {
		return d.Errorf(
			"belongs to node %d of cluster %s, but etcd identifies this node as node %d of cluster %s: restore etcd's files, or give empty directories to all nodes", id.Node, id.Cluster, node, cluster,
		)
	}
	id.Cluster, id.HashSeed, id.Node, id.MemberSince = cluster, hashSeed, node, time.Now().UnixMilli()
	return d.writeIdentity()
}

// MarkInitialized durably records that the store has been initialized. Errors: *Error.
func (d *Dir) MarkInitialized() error {
	if d.Identity.Initialized {
		return nil
	}
	d.Identity.Initialized = true
	return d.writeIdentity()
}

// MarkServed durably records that the current incarnation takes part in the cluster from now on. Errors: *Error.
func (d *Dir) MarkServed() error {
	d.Identity.Served = Served{d.Identity.Start, d.Identity.IncarnationID}
	return d.writeIdentity()
}

// IsUnused reports whether no node has run in the directory far enough to store keys or votes.
func (d *Dir) IsUnused() bool {
	_, err := os.Stat(filepath.Join(d.Path, EtcdFolder))
	return d.Identity == nil || d.Identity.Node == 0 && !d.Identity.Initialized && errors.Is(err, fs.ErrNotExist)
}

// HasPolicy reports whether the node must not serve without the cluster's policy.
func (id *Identity) HasPolicy() bool { return id != nil && id.Format == policyFormat }

// MarkPolicy durably records what HasPolicy reports. Errors: *Error.
func (d *Dir) MarkPolicy(held bool) error {
	old := d.Identity.Format
	if d.Identity.Format = identityFormat; held {
		d.Identity.Format = policyFormat
	}
	if d.Identity.Format == old {
		return nil
	}
	err := d.writeIdentity()
	if err != nil {
		d.Identity.Format = old // so that the next call tries again
	}
	return err
}

// writeIdentity durably replaces the identity. Errors: *Error.
func (d *Dir) writeIdentity() error {
	text, err := json.MarshalIndent(d.Identity, "", "  ")
	if err != nil {
		return d.writeError(err)
	}
	padding := max(0, identitySize-checksumSize-1-len(text))
	return d.save(identityName, append(text, bytes.Repeat([]byte{' '}, padding)...))
}
