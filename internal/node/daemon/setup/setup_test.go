package setup

import (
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
