package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/store/journal"
)

// A snapshot is the state that a checkpoint saves. This state cannot be rebuilt from the key files, so it must be saved
// before the journal is dropped.
type snapshot struct {
	firstSegment uint64        // the segment at which replay begins; older segments are obsolete
	salt         uint32        // seeds the journal's checksums; chosen once, then constant
	ceiling      register.Time // upper bound on the time of all promised ballots; see Store.Ceiling
	parts        []partition
	trust        trustState // which keys' files may be damaged or outdated
}

func (s *snapshot) clone() snapshot {
	parts := slices.Clone(s.parts)
	for i := range parts {
		if d := parts[i].digest; d != nil {
			parts[i].digest = new(*d)
		}
	}
	return snapshot{firstSegment: s.firstSegment, salt: s.salt, ceiling: s.ceiling, parts: parts, trust: s.trust.clone()}
}

// saveCheckpoint durably replaces the checkpoint file, and then its backup copy. The copy is kept because the store
// cannot start without a checkpoint. Old segments are dropped only after both files are written. So recovery can always
// start from either file.
func (s *Store) saveCheckpoint(state *snapshot) error {
	b := state.encode()
	for _, name := range []string{checkpointName, checkpointCopy} {
		if err := s.replaceCheckpoint(name, b); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) replaceCheckpoint(name string, b []byte) error {
	if err := s.replaceFile(name, checkpointTemp, b); err != nil {
		return err
	}
	return s.syncDir(".")
}

// replaceFile writes and syncs a temporary file and renames it. Until the caller syncs the folder, a power cut may
// bring the old file back.
func (s *Store) replaceFile(name, temp string, b []byte) error {
	if err := s.removeFile(temp); err != nil {
		return err
	}
	f, err := s.fs.Create(temp)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(b, 0)
	if err == nil {
		err = s.syncFile(f, temp)
	}
	if cerr := f.Close(); err == nil {
		err = cerr
	}
	if err != nil {
		return err
	}
	return s.fs.Rename(temp, name)
}

// loadCheckpoint reads the checkpoint. If there is none, loadCheckpoint writes the first one, provided that the
// directory holds no data.
func (s *Store) loadCheckpoint(stats *Recovered) (snapshot, error) {
	b, err := s.readFile(checkpointName)
	if errors.Is(err, fs.ErrNotExist) {
		return s.createFirstCheckpoint()
	}
	var state snapshot
	if err == nil {
		state, err = decodeSnapshot(b)
	}
	switch {
	case err == nil:
		err = s.repairCheckpointCopy(b)
	case errors.Is(err, errCheckpointDamaged) || isCorruption(err):
		state, err = s.loadCheckpointCopy(err)
		stats.UsedBackup = err == nil
	}
	if errors.Is(err, errCheckpointDamaged) {
		return snapshot{}, fmt.Errorf("%w: restore the data directory from a backup, or start with an empty one", err)
	}
	if err != nil {
		return snapshot{}, err
	}
	if len(state.parts) != s.cfg.Partitions {
		return snapshot{}, fmt.Errorf("the data directory has %d partitions, not %d as configured: -partitions is fixed when the cluster is created", len(state.parts), s.cfg.Partitions)
	}
	return state, nil
}

// repairCheckpointCopy rewrites the backup copy if it differs from the checkpoint file. A full disk is not an error:
// the next checkpoint will write the copy.
func (s *Store) repairCheckpointCopy(checkpoint []byte) error {
	if b, err := s.readFile(checkpointCopy); err == nil && bytes.Equal(b, checkpoint) {
		return nil
	}
	if err := s.replaceCheckpoint(checkpointCopy, checkpoint); !retryable(err) {
		return err
	}
	return nil
}

// loadCheckpointCopy falls back to the backup copy when the checkpoint is damaged, and rewrites both files. If the copy
// is older than the damaged checkpoint, replay begins at an earlier journal segment. All segments from there on should
// still exist, and recovery reports any that are missing.
func (s *Store) loadCheckpointCopy(damage error) (snapshot, error) {
	b, err := s.readFile(checkpointCopy)
	if err != nil {
		return snapshot{}, damage
	}
	state, err := decodeSnapshot(b)
	if err != nil {
		return snapshot{}, damage
	}
	if err := s.saveCheckpoint(&state); err != nil && !retryable(err) {
		return snapshot{}, err
	}
	return state, nil
}

const (
	checkpointMagicPrefix = "estorajed checkpoint "
	checkpointMagic       = checkpointMagicPrefix + "3\n"
	// sparseMagic starts the sparse format, which omits the digests of empty partitions. A digest is an array of
	// hashes, called leaves, that summarizes a partition's records.
	sparseMagic = checkpointMagicPrefix + "4\n"
	// maxDensePartitions is the largest partition count that uses the dense format, which stores every digest. Larger
	// stores use the sparse format. The first release of estorajed reads only the dense format, and supports at most
	// maxDensePartitions partitions.
	maxDensePartitions = 1 << 14
)

// Sizes of the fixed parts of an encoded checkpoint, in bytes.
const (
	snapshotHeaderSize = 8 + 4 + 8 + 4
	partitionSize      = 4 + 3*8 + leafCount*8
)

func (s *snapshot) encode() []byte {
	sparse, magic, size := len(s.parts) > maxDensePartitions, checkpointMagic, len(s.parts)*partitionSize
	if sparse {
		magic, size = sparseMagic, len(s.parts)*(partitionSize-leafCount*8+1)
	}
	b := make([]byte, 0, len(magic)+snapshotHeaderSize+size+4)
	b = append(b, magic...)
	le := binary.LittleEndian
	b = le.AppendUint64(b, s.firstSegment)
	b = le.AppendUint32(b, s.salt)
	b = le.AppendUint64(b, uint64(s.ceiling))
	b = le.AppendUint32(b, uint32(len(s.parts)))
	for i := range s.parts {
		p := &s.parts[i]
		b = le.AppendUint32(b, p.gen)
		b = le.AppendUint64(b, uint64(p.Keys))
		b = le.AppendUint64(b, uint64(p.Tombstones))
		b = le.AppendUint64(b, uint64(p.Bytes))
		leaves := p.leaves()
		if sparse {
			if leaves == (digest{}) {
				b = append(b, 0)
				continue
			}
			b = append(b, 1)
		}
		for _, leaf := range leaves {
			b = le.AppendUint64(b, leaf)
		}
	}
	b = s.trust.append(b)
	return le.AppendUint32(b, checksum(b))
}

// append encodes two lists and appends them to b: the keys whose files are damaged, and the digest leaves that do not
// match their key files.
func (d *trustState) append(b []byte) []byte {
	le := binary.LittleEndian
	b = le.AppendUint32(b, uint32(len(d.marks)))
	for _, k := range slices.Sorted(maps.Keys(d.marks)) {
		m := d.marks[k]
		b = le.AppendUint32(b, uint32(m.part))
		b = le.AppendUint32(b, uint32(m.leaf))
		b = binary.AppendUvarint(b, uint64(len(k)))
		b = append(b, k...)
		b = m.prior.Append(b, m.shareKnown)
	}
	b = le.AppendUint32(b, uint32(len(d.suspects)))
	for _, leafID := range d.suspectLeaves() {
		b = le.AppendUint32(b, uint32(leafID.Partition))
		b = le.AppendUint32(b, uint32(leafID.Leaf))
		t := d.suspects[leafID].trusted
		b = le.AppendUint32(b, uint32(len(t)))
		for _, hash := range slices.Sorted(maps.Keys(t)) {
			b = le.AppendUint64(b, hash)
			b = le.AppendUint64(b, t[hash])
		}
	}
	return b
}

var (
	errCheckpointDamaged = errors.New("the checkpoint file is damaged")
	errCheckpointVersion = errors.New("the checkpoint file comes from another version of estorajed: start the version that wrote it, or restore the data directory from a backup")
)

func decodeSnapshot(b []byte) (snapshot, error) {
	le := binary.LittleEndian
	headerSize := len(checkpointMagic) + snapshotHeaderSize
	switch {
	case len(b) < headerSize+4, !bytes.HasPrefix(b, []byte(checkpointMagicPrefix)):
		return snapshot{}, errCheckpointDamaged
	case !bytes.HasPrefix(b, []byte(checkpointMagic)) && !bytes.HasPrefix(b, []byte(sparseMagic)):
		return snapshot{}, unknownVersionError(b)
	}
	sparse := bytes.HasPrefix(b, []byte(sparseMagic))
	if le.Uint32(b[len(b)-4:]) != checksum(b[:len(b)-4]) {
		return snapshot{}, errCheckpointDamaged
	}
	rest := b[len(checkpointMagic):]
	s := snapshot{firstSegment: le.Uint64(rest), salt: le.Uint32(rest[8:]), ceiling: register.Time(le.Uint64(rest[12:]))}
	count := int(le.Uint32(rest[20:]))
	rest = rest[snapshotHeaderSize:]
	minPartitionSize := partitionSize
	if sparse {
		minPartitionSize = partitionSize - leafCount*8 + 1
	}
	if count < 0 || int64(len(rest)) < int64(count)*int64(minPartitionSize)+4 {
		return snapshot{}, errCheckpointDamaged
	}
	s.parts = make([]partition, count)
	for i := range s.parts {
		p := &s.parts[i]
		if len(rest) < minPartitionSize {
			return snapshot{}, errCheckpointDamaged
		}
		p.gen = le.Uint32(rest)
		p.Keys = int64(le.Uint64(rest[4:]))
		p.Tombstones = int64(le.Uint64(rest[12:]))
		p.Bytes = int64(le.Uint64(rest[20:]))
		rest = rest[partitionSize-leafCount*8:]
		if sparse {
			hasLeaves := rest[0] == 1
			if rest = rest[1:]; !hasLeaves {
				continue
			}
		}
		if len(rest) < leafCount*8 {
			return snapshot{}, errCheckpointDamaged
		}
		for j := range leafCount {
			p.xorLeaf(j, le.Uint64(rest[8*j:]))
		}
		rest = rest[leafCount*8:]
	}
	if len(rest) < 4 {
		return snapshot{}, errCheckpointDamaged
	}
	var err error
	s.trust, err = decodeTrustState(rest[:len(rest)-4], count)
	return s, err
}

// decodeTrustState decodes the output of trustState.append. The caller has already verified the checkpoint's checksum.
func decodeTrustState(b []byte, parts int) (trustState, error) {
	d := newTrustState()
	le := binary.LittleEndian
	take := func(n int) []byte {
		if len(b) < n {
			b = nil
			return make([]byte, n)
		}
		f := b[:n]
		b = b[n:]
		return f
	}
	for range le.Uint32(take(4)) {
		m := mark{part: int(le.Uint32(take(4))), leaf: int(le.Uint32(take(4)))}
		n, width := binary.Uvarint(b)
		if width <= 0 || n < 1 || n > key.Max || uint64(len(b)-width) < n || uint(m.part) >= uint(parts) || uint(m.leaf) >= leafCount {
			return d, errCheckpointDamaged
		}
		k, rest := key.Key(b[width:width+int(n)]), b[width+int(n):]
		var err error
		if m.prior, m.shareKnown, b, err = journal.DecodePrior(rest); err != nil {
			return d, errCheckpointDamaged
		}
		d.marks[k] = m
	}
	for range le.Uint32(take(4)) {
		leafID := inventory.LeafID{Partition: int(le.Uint32(take(4))), Leaf: int(le.Uint32(take(4)))}
		n := int(le.Uint32(take(4)))
		if uint(leafID.Partition) >= uint(parts) || uint(leafID.Leaf) >= leafCount || uint(len(b)/16) < uint(n) {
			return d, errCheckpointDamaged
		}
		t := make(trustedShares, n)
		for range n {
			hash := le.Uint64(take(8))
			t[hash] = le.Uint64(take(8))
		}
		d.suspects[leafID] = &suspectLeaf{trusted: t}
		d.trustedKeys += n
	}
	if len(b) > 0 {
		return d, errCheckpointDamaged
	}
	return d, nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(b []byte) uint32 { return crc32.Checksum(b, castagnoli) }

// unknownVersionError returns the error for a checkpoint with an unknown version number. Either another release wrote
// the file, or the number is damaged. To tell which, unknownVersionError recomputes the checksum with each known
// version number. A match means that the number is damaged.
func unknownVersionError(b []byte) error {
	contents, sum := b[len(checkpointMagic):len(b)-4], binary.LittleEndian.Uint32(b[len(b)-4:])
	for _, magic := range []string{checkpointMagic, sparseMagic} {
		if checksum(append([]byte(magic), contents...)) == sum {
			return errCheckpointDamaged
		}
	}
	return errCheckpointVersion
}
