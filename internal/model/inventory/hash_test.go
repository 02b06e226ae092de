package inventory

import (
	"testing"

	"github.com/estorajed/estorajed/internal/model/register"
)

// Nodes of different releases compare digests, and checkpoints store them. So these values must never change.
func TestDigestsAreThoseOfEarlierReleases(t *testing.T) {
	for _, tc := range []struct {
		key    uint64
		ballot register.Stamp
		record uint64
		leaf   int
	}{
		{0x123456789abcdef, register.Stamp{}, 0x0, 239},
		{0x0, register.Stamp{Time: 0x1, Node: 1}, 0x9951f6d26d8559f, 0},
		{0x123456789abcdef, register.Stamp{Time: 0x19b5f3c2a7e0001, Node: 1}, 0xf89a5599694d8ac4, 239},
		{0x123456789abcdef, register.Stamp{Time: 0x19b5f3c2a7e0001, Node: 2}, 0x6fd75e3df41640f1, 239},
		{0xffffffffffffffff, register.Stamp{Time: 0x19b5f3c2a7e0002, Node: 300}, 0xf2c7ab2eeaf80e87, 255},
	} {
		if record, leaf := RecordHash(tc.key, tc.ballot), LeafOf(tc.key, LeafCount); record != tc.record || leaf != tc.leaf {
			t.Errorf("key %#x at %v has the hash %#x in leaf %d, want %#x in leaf %d", tc.key, tc.ballot, record, leaf, tc.record, tc.leaf)
		}
	}
}
