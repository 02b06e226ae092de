package watch

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

// The hub runs on self, which holds no copies.
const (
	self ring.NodeID = iota + 1
	nodeA
	nodeB
	nodeC
)

// A cluster is three replicas and a hub, in virtual time. A read shows the newest record that two replicas have.
type cluster struct {
	t    *testing.T
	hub  *Hub
	stop context.CancelFunc

	mu        sync.Mutex
	members   []ring.NodeID
	feeds     map[ring.NodeID]*Feed
	silent    map[ring.NodeID]bool // their feeds cannot be fetched
	copies    map[key.Key]map[ring.NodeID]register.Record
	afterRead func() // runs once, when the next read or list has its result
	readErr   error
	fetches   int
}

func inCluster(t *testing.T, f func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			t: t, members: []ring.NodeID{self, nodeA, nodeB, nodeC},
			feeds: map[ring.NodeID]*Feed{}, silent: map[ring.NodeID]bool{}, copies: map[key.Key]map[ring.NodeID]register.Record{},
		}
		for _, node := range c.members {
			c.feeds[node] = NewFeed()
		}
		c.hub = New(Config{
			Members: func() []ring.NodeID {
				c.mu.Lock()
				defer c.mu.Unlock()
				return c.members
			},
			Feed: c.fetch, Read: c.read, List: c.list,
			TimeLeft: func(rec *register.Record) (time.Duration, bool) {
				return time.Until(rec.Deadline().Time()), rec.Deadline() != 0
			},
		})
		var ctx context.Context
		ctx, c.stop = context.WithCancel(t.Context())
		go func() { _ = c.hub.Run(ctx) }()
		f(t, c)
	})
}

func (c *cluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

// settle lets every notice and read that is under way arrive.
func settle() {
	time.Sleep(2 * time.Second)
	synctest.Wait()
}

func value(version int) register.Record {
	return register.Record{Kind: register.Data, Version: register.Stamp{Time: register.Time(version), Node: nodeA}}
}

func tombstone(version int) register.Record {
	rec := value(version)
	rec.Kind = register.Tombstone
	return rec
}

// store stores a record at the given replicas, or at all.
func (c *cluster) store(k key.Key, rec register.Record, nodes ...ring.NodeID) {
	if nodes == nil {
		nodes = []ring.NodeID{nodeA, nodeB, nodeC}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.copies[k] == nil {
		c.copies[k] = map[ring.NodeID]register.Record{}
	}
	for _, node := range nodes {
		c.copies[k][node] = rec
		c.feeds[node].Add(k, &rec)
	}
}

func (c *cluster) silence(node ring.NodeID, silent bool) {
	c.locked(func() { c.silent[node] = silent })
}

func (c *cluster) fetch(ctx context.Context, node ring.NodeID, at inventory.FeedPosition) (page inventory.FeedPage, err error) {
	var feed *Feed
	var silent bool
	c.locked(func() { feed, silent, c.fetches = c.feeds[node], c.silent[node], c.fetches+1 })
	if !silent {
		page = feed.After(ctx, at)
		c.locked(func() { silent = c.silent[node] || c.feeds[node] != feed })
	}
	if silent {
		return inventory.FeedPage{}, register.ErrUnreachable
	}
	return page, nil
}

func (c *cluster) chosen(k key.Key) register.Record {
	copies := []register.Record{c.copies[k][nodeA], c.copies[k][nodeB], c.copies[k][nodeC]}
	slices.SortFunc(copies, func(a, b register.Record) int { return int(a.Version.Time) - int(b.Version.Time) })
	if deadline := copies[1].Deadline(); deadline != 0 && !time.Now().Before(deadline.Time()) {
		return register.Record{}
	}
	return copies[1]
}

func (c *cluster) read(_ context.Context, k key.Key) (rec register.Record, err error) {
	c.locked(func() { rec, err = c.chosen(k), c.readErr })
	c.finishRead()
	return rec, err
}

func (c *cluster) list(_ context.Context, q listing.Query, yield func(listing.Page) error) error {
	var page listing.Page
	c.locked(func() {
		for _, k := range slices.Sorted(maps.Keys(c.copies)) {
			selected := slices.ContainsFunc(q.Ranges(), func(p string) bool { return strings.HasPrefix(string(k), p) })
			if rec := c.chosen(k); selected && rec.Present() {
				page.Items = append(page.Items, eventOf(k, &rec).Item)
			}
		}
	})
	c.finishRead()
	return yield(page)
}

func (c *cluster) finishRead() {
	var hook func()
	c.locked(func() { hook, c.afterRead = c.afterRead, nil })
	if hook != nil {
		hook()
	}
	time.Sleep(time.Millisecond)
}

// A client records what a long poll or a stream has told it.
type client struct {
	mu       sync.Mutex
	versions map[key.Key]int // 0 for an absent key
	log      []string        // a stream's events
	ended    bool
	err      error
}

func (cl *client) locked(f func()) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	f()
}

// poll starts one long poll for each read that shows a change, so that no timeout hides a missed one.
func (c *cluster) poll(k key.Key) *client {
	cl := &client{versions: map[key.Key]int{}}
	go func() {
		var err error
		for known, changed := 0, true; changed && err == nil; {
			err = c.hub.Wait(c.t.Context(), Poll{Key: k, Timeout: time.Hour, Read: func() (register.Record, bool, error) {
				rec, err := c.read(c.t.Context(), k)
				version := int(versionOf(&rec).Time)
				changed, known = version != known, version
				return rec, changed, err
			}})
			cl.locked(func() { cl.versions[k] = known })
		}
		cl.locked(func() { cl.ended, cl.err = true, err })
	}()
	return cl
}

func (c *cluster) stream(k key.Key) *client { return c.streamOf(listing.Query{Prefix: string(k)}, nil) }

// streamOf starts a stream. If stall is not nil, each send waits for it.
func (c *cluster) streamOf(q listing.Query, stall func()) *client {
	cl := &client{versions: map[key.Key]int{}}
	go func() {
		err := c.hub.Stream(c.t.Context(), q, func(events []Event) error {
			if stall != nil {
				stall()
			}
			cl.mu.Lock()
			defer cl.mu.Unlock()
			for _, e := range events {
				cl.log = append(cl.log, [...]string{Reset: "reset", Put: "+", Delete: "-", Synced: "synced"}[e.Kind]+string(e.Key))
				if cl.versions[e.Key] = int(e.Version.Time); e.Kind == Reset {
					clear(cl.versions)
				}
			}
			return nil
		})
		cl.locked(func() { cl.ended, cl.err = true, err })
	}()
	return cl
}

// want checks what the client knows of a key, once all has settled.
func (cl *client) want(t *testing.T, k key.Key, version int) {
	t.Helper()
	settle()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if got := cl.versions[k]; got != version || cl.ended {
		t.Fatalf("the client knows version %d of %s, want %d; ended: %v, %v", got, k, version, cl.ended, cl.err)
	}
}

// wantLog checks the events since the last call.
func (cl *client) wantLog(t *testing.T, want string) {
	t.Helper()
	settle()
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if got := strings.Join(cl.log, " "); got != want {
		t.Fatalf("events: %.200s; want: %s", got, want)
	}
	cl.log = nil
}

// forBothKinds runs a test with a long poll, and with a stream.
func forBothKinds(t *testing.T, f func(t *testing.T, c *cluster, follow func(key.Key) *client)) {
	t.Run("poll", func(t *testing.T) { inCluster(t, func(t *testing.T, c *cluster) { f(t, c, c.poll) }) })
	t.Run("stream", func(t *testing.T) { inCluster(t, func(t *testing.T, c *cluster) { f(t, c, c.stream) }) })
}
