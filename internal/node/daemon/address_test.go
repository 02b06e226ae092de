package daemon

import (
	"slices"
	"testing"
)

func TestTemporaryAddressesAreFoundByTheirFlag(t *testing.T) {
	const table = `00000000000000000000000000000001 01 80 10 80       lo
fd000000000000000000000000000002 02 40 00 80      two
fd00000000000000a1b2c3d4e5f60718 02 40 00 01      two
fd00000000000000a1b2c3d4e5f60719 1f 40 00 21      two
cut short
`
	if got, want := temporaryAddresses(table), []string{"fd00::a1b2:c3d4:e5f6:718", "fd00::a1b2:c3d4:e5f6:719"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
