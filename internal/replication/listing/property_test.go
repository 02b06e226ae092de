package listing

import (
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
)

var modelSeeds = flag.Uint64("model-seeds", 1500, "number of random clusters that TestListAgreesWithTheModel tries")

// The model is the chosen record of each key. A random cluster holds these records at a quorum, and anything else at the
// other nodes. A list must equal the model if every partition has a quorum, and must fail otherwise.
func TestListAgreesWithTheModel(t *testing.T) {
	var listed, refused, read int
	for seed := range *modelSeeds {
		rng := rand.New(rand.NewPCG(seed, 0))
		c := randomCluster(rng)
		for range 4 {
			q := randomQuery(rng)
			got, err := c.listInPages(t, q)
			switch want := c.model(q); {
			case err == nil && !slices.Equal(got, want):
				t.Fatalf("seed %d, %#v:\n got %+v\nwant %+v", seed, q, got, want)
			case (err == nil) != c.isAvailable() && !NewCursor(q).Done():
				t.Fatalf("seed %d, %#v: got %v; every partition has a quorum: %v", seed, q, err, c.isAvailable())
			case err != nil:
				refused++
			}
			listed += len(got)
		}
		read += c.reads
	}
	if t.Logf("%d items, %d reads, %d lists refused", listed, read, refused); listed == 0 || read == 0 || refused == 0 {
		t.Error("the random clusters miss a case")
	}
}

// randomText uses few letters, so that keys, prefixes and delimiters often meet. The extreme bytes test the ends of ranges.
func randomText(rng *rand.Rand, lengthMin, lengthMax int) string {
	b := make([]byte, lengthMin+rng.IntN(lengthMax-lengthMin+1))
	for i := range b {
		b[i] = "aab//\x00\xff"[rng.IntN(7)]
	}
	return string(b)
}

func randomQuery(rng *rand.Rand) Query {
	q := Query{Prefix: randomText(rng, 0, 1), After: randomText(rng, 0, 3*rng.IntN(2)), Delimiter: randomText(rng, 0, 2), Limit: rng.IntN(6)}
	for range rng.IntN(2) * rng.IntN(5) {
		q.Within = append(q.Within, randomText(rng, 1, 3))
	}
	return q
}

func randomCluster(rng *rand.Rand) *testCluster {
	names := []byte("abcdefg"[:1+rng.IntN(7)])
	replicas := min(len(names), 1+rng.IntN(5))
	pick := func() string {
		rng.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		return string(names[:replicas])
	}
	sets := make([]string, 1<<rng.IntN(4))
	for p := range sets {
		if sets[p] = pick(); rng.IntN(4) == 0 {
			sets[p] += ">" + pick()
		}
	}
	c := newTestCluster(sets...)
	for range rng.IntN(80) {
		c.addRandomKey(rng, key.Key(randomText(rng, 1, 5)))
	}
	for _, id := range ids(string(names)) {
		n := c.nodes[id]
		n.entriesMax = rng.IntN(8)
		switch rng.IntN(16) {
		case 0:
			n.err = register.ErrUnreachable
		case 1:
			n.hangs = true
		case 2:
			p := rng.IntN(len(sets))
			n.joining[p] = true
			maps.DeleteFunc(n.index, func(k key.Key, _ inventory.Summary) bool { return c.leafOf(k).Partition == p })
		}
	}
	return c
}

func (c *testCluster) addRandomKey(rng *rand.Rand, k key.Key) {
	chosen := []inventory.Summary{value(k, 5), value(k, 5), tombstone(k, 5), {}}[rng.IntN(4)]
	// The others lag, hold a write that reached no quorum, have a damaged copy, or have left the partition.
	others := []inventory.Summary{chosen, {}, value(k, 3), tombstone(k, 4), value(k, 6), tombstone(k, 7), {Key: k}, {Key: k, Kind: register.Data}}
	c.readResults[k] = chosen
	nodes, votes := ids("abcdefg"), c.table.Sets[c.leafOf(k).Partition].Votes()
	for _, i := range rng.Perm(len(nodes)) {
		held := chosen
		if votes.Verdict() == ring.Won || !c.table.Sets[c.leafOf(k).Partition].Holds(nodes[i]) {
			held = others[rng.IntN(len(others))]
		}
		votes.Ack(nodes[i])
		if delete(c.nodes[nodes[i]].index, k); held.Key != "" {
			c.nodes[nodes[i]].index[k] = held
		}
	}
}

func (c *testCluster) isAvailable() bool {
	for p, set := range c.table.Sets {
		for _, group := range [][]ring.NodeID{set.Current, set.Next} {
			voters := slices.DeleteFunc(slices.Clone(group), func(id ring.NodeID) bool {
				return c.nodes[id].err != nil || c.nodes[id].hangs || c.nodes[id].joining[p]
			})
			if len(group) > 0 && 2*len(voters) <= len(group) {
				return false
			}
		}
	}
	return true
}

// listInPages asks for pages of q.Limit items, each after the last item of the one before, until a page is not full.
func (c *testCluster) listInPages(t *testing.T, q Query) (items []Item, _ error) {
	for {
		p, err := c.list(t, q)
		items = append(items, p.Items...)
		switch {
		case q.Limit > 0 && len(p.Items) > q.Limit, len(items) > len(c.readResults):
			t.Fatalf("%#v: too many items: %v", q, items)
		case err != nil || q.Limit == 0 || len(p.Items) < q.Limit:
			return items, err
		}
		q.After = string(items[len(items)-1].Key)
	}
}

// model returns all pages of a query.
func (c *testCluster) model(q Query) (items []Item) {
	for _, k := range slices.Sorted(maps.Keys(c.readResults)) {
		has := func(prefix string) bool { return strings.HasPrefix(string(k), prefix) }
		item := Item{Summary: c.readResults[k]}
		if item.Kind != register.Data || !has(q.Prefix) || q.Within != nil && !slices.ContainsFunc(q.Within, has) {
			continue
		}
		if name, _, found := strings.Cut(string(k)[len(q.Prefix):], q.Delimiter); found && q.Delimiter != "" {
			item = Item{Summary: inventory.Summary{Key: key.Key(q.Prefix + name + q.Delimiter), Kind: register.Data}, Folder: true}
		}
		if string(item.Key) > q.After && !slices.Contains(items, item) {
			items = append(items, item)
		}
	}
	return items
}
