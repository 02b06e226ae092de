package peer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

var testScanRequest = inventory.ScanRequest{Prefix: "p\xff", From: "p\xff0", Delimiter: "\x00", Limit: inventory.ScanEntriesMax}

// randomScanAnswer returns a valid answer to testScanRequest.
func randomScanAnswer(rng *rand.Rand, entries, suspects int) inventory.ScanAnswer {
	a := inventory.ScanAnswer{Epoch: rng.Uint64(), Abstains: rng.Perm(rng.IntN(4)), Scan: inventory.Scan{End: []string{"", "q"}[rng.IntN(2)]}}
	stamp := func() register.Stamp {
		return register.Stamp{Time: register.Time(rng.Uint64()), Node: ring.NodeID(rng.Uint32())}
	}
	for i := range entries {
		a.Entries = append(a.Entries, inventory.Summary{
			Deadline: register.Deadline(len(a.Entries) % 2 * 1_800_000_000_000), Written: register.Date(len(a.Entries) % 3 * 800_000_000_000),
			Key:  key.Key(fmt.Sprintf("p\xff%04d%s", i, strings.Repeat("x", rng.IntN(2*inventory.ScanBytesMax/inventory.ScanEntriesMax)))),
			Kind: register.Kind(rng.IntN(3)), Ballot: stamp(), Version: stamp(), Length: rng.Int64(), Type: []string{"", "a/b", "\xfe"}[rng.IntN(3)],
		})
	}
	for range suspects {
		a.Suspect = append(a.Suspect, inventory.LeafID{Partition: rng.IntN(ring.PartitionsMax), Leaf: rng.IntN(inventory.LeafCount)})
	}
	return a
}

func TestScanArrivesUnchanged(t *testing.T) {
	server, peer := startPair(t, nil)
	answers := make(chan inventory.ScanAnswer, 1)
	server.local.scan = func(epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
		if epoch != 7 || r != testScanRequest {
			return inventory.ScanAnswer{}, inventory.ErrIndexBuilding
		}
		return <-answers, nil
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range 50 {
		want := randomScanAnswer(rng, i, i%3)
		if i == 1 { // the largest answer must fit in an envelope
			want = randomScanAnswer(rng, inventory.ScanEntriesMax, suspectsMax)
		}
		answers <- want
		got, err := peer.Scan(t.Context(), 7, testScanRequest)
		if err != nil || !slices.Equal(got.Entries, want.Entries) || !slices.Equal(got.Suspect, want.Suspect) ||
			!cmp.Equal(got, want, cmpopts.EquateEmpty(), cmpopts.IgnoreFields(inventory.Scan{}, "Entries", "Suspect")) {
			t.Fatalf("answer %d has changed: %v", i, err)
		}
	}
	if _, err := peer.Scan(t.Context(), 8, testScanRequest); !errors.Is(err, inventory.ErrIndexBuilding) {
		t.Errorf("got %v, want the error of the index", err)
	}
}

func TestScanIsNotSentToAnEarlierRelease(t *testing.T) {
	p := &Peer{}
	p.link.Store(&linkState{session: &session{handshake: &wire.Hello{Lineage: true}}})
	if _, err := p.Scan(t.Context(), 1, testScanRequest); err != inventory.ErrScanUnsupported {
		t.Errorf("got %v", err)
	}
}

func TestMalformedScanIsRefused(t *testing.T) {
	long := make([]byte, boundMax+1)
	for _, w := range []*wire.ScanRequest{
		nil, {Limit: inventory.ScanEntriesMax + 1}, {Limit: 1, Prefix: long}, {Limit: 1, From: long}, {Limit: 1, Delimiter: long},
	} {
		if _, err := decodeScanRequest(w); !errors.Is(err, errMalformed) {
			t.Errorf("%.60v: got %v", w, err)
		}
	}
	for name, spoil := range map[string]func(w *wire.ScanAnswer){
		"an end that does not advance": func(w *wire.ScanAnswer) { proto.Reset(w); w.End = []byte(testScanRequest.From) },
		"a key at the end":             func(w *wire.ScanAnswer) { w.End = w.Keys[w.KeyLengths[0]:] },
		"a key below the start":        func(w *wire.ScanAnswer) { w.Keys[2] = 0 },
		"a key outside the prefix":     func(w *wire.ScanAnswer) { w.End, w.Keys[w.KeyLengths[0]] = nil, 'z' },
		"keys out of order":            func(w *wire.ScanAnswer) { w.Keys[2] = '9' },
		"a key beyond the bytes":       func(w *wire.ScanAnswer) { w.KeyLengths[1]++ },
		"bytes beyond the keys":        func(w *wire.ScanAnswer) { w.Keys = append(w.Keys, 'x') },
		"a short column":               func(w *wire.ScanAnswer) { w.Lengths = w.Lengths[1:] },
		"an unknown kind":              func(w *wire.ScanAnswer) { w.Kinds[0] = 3 },
		"an unknown type":              func(w *wire.ScanAnswer) { w.TypeIndexes[0] = 2 },
		"a negative length":            func(w *wire.ScanAnswer) { w.Lengths[0] = -1 },
	} {
		w := encodeScanAnswer(new(randomScanAnswer(rand.New(rand.NewPCG(1, 2)), 2, 0)))
		spoil(w)
		if _, err := decodeScanAnswer(w, testScanRequest); !errors.Is(err, errMalformed) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func FuzzScanAnswer(f *testing.F) {
	seed, err := proto.Marshal(encodeScanAnswer(new(randomScanAnswer(rand.New(rand.NewPCG(1, 2)), 3, 1))))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(seed)
	f.Fuzz(func(t *testing.T, b []byte) {
		var w wire.ScanAnswer
		if proto.Unmarshal(b, &w) != nil {
			return
		}
		a, err := decodeScanAnswer(&w, testScanRequest)
		if err != nil {
			return
		}
		if again, err := decodeScanAnswer(encodeScanAnswer(&a), testScanRequest); err != nil || !cmp.Equal(a, again) {
			t.Errorf("an accepted answer does not survive encoding: %v\n%s", err, cmp.Diff(a, again))
		}
	})
}
