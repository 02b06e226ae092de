package peer

import (
	"math/rand/v2"
	"testing"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/proto"

	"github.com/estorajed/estorajed/internal/cluster/peer/wire"
	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
)

func randomFeedPage(rng *rand.Rand) inventory.FeedPage {
	page := inventory.FeedPage{Next: inventory.FeedPosition{Feed: rng.Uint64() | 1, Offset: rng.Uint64()}, Gap: rng.IntN(2) == 0, Notices: []inventory.Notice{}}
	for range rng.IntN(5) {
		k := make([]byte, 1+rng.IntN(key.Max))
		for i := range k {
			k[i] = byte(rng.Uint32())
		}
		page.Notices = append(page.Notices, inventory.Notice{Key: key.Key(k), Version: decodeStamp(rng.Uint64(), rng.Uint32())})
	}
	return page
}

func TestFeedPageSurvivesTheWire(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		want := randomFeedPage(rng)
		w := encodeFeedPage(want)
		got, err := decodeFeedPage(w)
		if diff := cmp.Diff(want, got); err != nil || diff != "" {
			t.Fatal(err, diff)
		}
		w.Keys = append(w.Keys, 'x')
		if _, err := decodeFeedPage(w); err == nil {
			t.Fatal("a page with a spare byte was decoded")
		}
	}
}

func FuzzDecodeFeedPage(f *testing.F) {
	seed, _ := proto.Marshal(encodeFeedPage(randomFeedPage(rand.New(rand.NewPCG(3, 4)))))
	f.Add(seed)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		w := &wire.Feed{}
		if (proto.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(b, w) != nil {
			return
		}
		if page, err := decodeFeedPage(w); err == nil && !proto.Equal(encodeFeedPage(page), w) {
			t.Errorf("%v was decoded as %v", w, page)
		}
	})
}
