package setup

import (
	"slices"
	"testing"

	"github.com/estorajed/estorajed/internal/node/config"
)

func TestFactsDecideTheState(t *testing.T) {
	for f, want := range map[facts]State{
		{}:                                   New,
		{isOwn: true}:                        New,
		{missesCerts: true}:                  LostDisk,
		{hasPolicy: true, missesCerts: true}: Unfinished, // cut short before the CA
		{hasCA: true}:                        Unfinished,
		{hasCA: true, hasPolicy: true, isOwn: true}:               Unfinished,
		{hasRun: true, hasCA: true, hasPolicy: true, isOwn: true}: OwnNode,
		{hasRun: true, hasCA: true, hasPolicy: true}:              OtherNode,
		{hasRun: true, hasPolicy: true, isOwn: true}:              OtherNode, // it has erased its keys, or has a CA of the user's
		{hasRun: true, missesCerts: true}:                         OtherNode,
	} {
		if got := f.state(); got != want {
			t.Errorf("%+v: state %d, want %d", f, got, want)
		}
	}
}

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

func TestStoredHostCountsOnlyWhileTheMachineHasIt(t *testing.T) {
	for settings, want := range map[string]string{
		"host: 192.0.2.1":            "127.0.0.1",
		"host: 192.0.2.1\nbind: '*'": "192.0.2.1",
		"host: store.example":        "store.example",
		"host: 127.0.0.7":            "127.0.0.7",
	} {
		c, err := config.Parse(config.Sources{File: "f", ReadFile: func(string) ([]byte, error) { return []byte(settings), nil }})
		if err != nil {
			t.Fatal(err)
		}
		if got, err := chooseHost(t.Context(), c, "127.0.0.1:1"); got != want || err != nil {
			t.Errorf("%q: the host is %q, %v; want %s", settings, got, err, want)
		}
	}
}
