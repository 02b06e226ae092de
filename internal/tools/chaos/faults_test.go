package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestLinksToCut(t *testing.T) {
	for _, tc := range []struct {
		kind  faultKind
		nodes []int
		want  string // the cut links among three nodes; a>b means that traffic from a to b is dropped
	}{
		{isolated, []int{0}, "[0>1 0>2 1>0 2>0]"},
		{inboundCut, []int{0}, "[1>0 2>0]"},
		{outboundCut, []int{0}, "[0>1 0>2]"},
		{linkCut, []int{0, 1}, "[0>1 1>0]"},
		{oneWayCut, []int{0, 1}, "[0>1]"},
		{split, []int{1, 2}, "[0>1 0>2 1>0 2>0]"},
		{allIsolated, []int{0, 1, 2}, "[0>1 0>2 1>0 1>2 2>0 2>1]"},
		{killed, []int{0}, "[]"},
	} {
		var got []string
		for _, link := range linksToCut(fault{kind: tc.kind, nodes: tc.nodes}, 3) {
			got = append(got, fmt.Sprintf("%d>%d", link[0], link[1]))
		}
		slices.Sort(got)
		if fmt.Sprint(got) != tc.want {
			t.Errorf("%s of %v: %v, want %s", tc.kind, tc.nodes, got, tc.want)
		}
	}
}

func TestDamageFileChangesEveryFile(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	path := filepath.Join(t.TempDir(), "file")
	original := bytes.Repeat([]byte("content "), 20)
	for range 100 {
		if err := os.WriteFile(path, original, 0o600); err != nil {
			t.Fatal(err)
		}
		desc, err := damageFile(path, rng)
		if err != nil {
			t.Fatal(err)
		}
		got, err := os.ReadFile(path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		if bytes.Equal(got, original) {
			t.Errorf("%s: the file is unchanged; want it damaged", desc)
		}
	}
}
