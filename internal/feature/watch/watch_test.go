package watch

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
)

func TestWaiterHearsOfWritesAtOtherNodes(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		cl := follow("k")
		cl.want(t, "k", 0)
		c.store("k", value(1))
		cl.want(t, "k", 1)
		c.store("k", tombstone(2))
		cl.want(t, "k", 0)
	})
}

func TestWriteDuringTheFirstReadIsNotMissed(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		follow("other").want(t, "other", 0) // the feeds run, so no start makes up for a lost notice
		c.locked(func() {
			c.afterRead = func() {
				c.store("k", value(1))
				time.Sleep(time.Second)
			}
		})
		follow("k").want(t, "k", 1)
	})
}

func TestEveryNoticeOfAVersionCounts(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		cl := follow("k")
		settle()
		c.store("k", value(1), nodeA)
		cl.want(t, "k", 0)
		c.store("k", value(1), nodeB)
		cl.want(t, "k", 1)
	})
}

func TestOldNoticeDoesNotHideANewOne(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		c.store("k", value(1), nodeA, nodeB)
		cl := follow("k")
		cl.want(t, "k", 1)
		c.store("k", value(2), nodeA)
		settle()
		c.locked(func() { c.copies["k"][nodeB] = value(2) })
		c.hub.deliver([]inventory.Notice{{Key: "k", Version: value(2).Version}, {Key: "k", Version: value(1).Version}})
		cl.want(t, "k", 2)
	})
}

func TestReplicaThatDiesBeforeItsNoticeIsMadeUpFor(t *testing.T) {
	for _, feedRan := range []bool{true, false} {
		forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
			c.silence(nodeB, !feedRan)
			cl := follow("k")
			settle()
			c.store("k", value(1), nodeA)
			settle()
			c.silence(nodeB, true)
			c.store("k", value(1), nodeB)
			c.hub.ConnectionEnded()
			cl.want(t, "k", 1)
		})
	}
}

func TestWriteBeforeAFeedStartsIsNotMissed(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		c.locked(func() { c.members = []ring.NodeID{self, nodeA, nodeC} })
		cl := follow("k")
		settle()
		c.store("k", value(1), nodeA)
		settle()
		c.store("k", value(1), nodeB)
		cl.want(t, "k", 0)
		c.locked(func() { c.members = []ring.NodeID{self, nodeA, nodeB, nodeC} })
		cl.want(t, "k", 1)
	})
}

func TestMemberThatLeavesBeforeItsNoticeIsMadeUpFor(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		c.store("k", value(1), nodeA)
		cl := follow("k")
		settle()
		c.silence(nodeB, true)
		c.store("k", value(1), nodeB)
		c.locked(func() { c.members = []ring.NodeID{self, nodeA, nodeC} })
		cl.want(t, "k", 1)
	})
}

func TestNoticeLostInAnOverflowIsMadeUpFor(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		c.store("k", value(1), nodeA)
		cl := follow("k")
		settle()
		c.silence(nodeB, true)
		c.store("k", value(1), nodeB)
		for range feedLength {
			c.store("other", value(1), nodeB)
		}
		settle()
		c.silence(nodeB, false)
		cl.want(t, "k", 1)
		if gaps := c.hub.Status().Gaps[GapOverflow]; gaps != 1 {
			t.Errorf("%d overflows were counted, want 1", gaps)
		}
	})
}

func TestLastStateArrivesWhateverTheOrder(t *testing.T) {
	replicas := []ring.NodeID{nodeA, nodeB, nodeC}
	for seed := range uint64(30) {
		forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
			rng := rand.New(rand.NewPCG(seed, 0))
			cl, last := follow("k"), 0
			for version := 1; version <= 20; version++ {
				rec := value(version)
				if last = version; rng.IntN(4) == 0 {
					rec, last = tombstone(version), 0
				}
				for _, i := range rng.Perm(3)[:2+rng.IntN(2)] {
					time.Sleep(time.Duration(rng.IntN(15_000)) * time.Microsecond)
					dies := rng.IntN(8) == 0
					if dies {
						c.silence(replicas[i], true)
					}
					c.store("k", rec, replicas[i])
					if dies {
						c.locked(func() { c.feeds[replicas[i]], c.silent[replicas[i]] = NewFeed(), rng.IntN(2) == 0 })
						c.hub.ConnectionEnded()
					} else if c.locked(func() { dies = c.silent[replicas[i]] }); dies { // it was back, and has died again
						c.hub.ConnectionEnded()
					}
				}
				if rng.IntN(3) == 0 {
					cl.want(t, "k", last)
				}
			}
			cl.want(t, "k", last)
		})
	}
}

func TestNoticeOfTheKnownStateCostsNoRead(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		c.store("k", value(1), nodeA, nodeB)
		cl := follow("k")
		settle()
		before := c.hub.Status().Reads
		c.store("k", value(1), nodeC)
		c.store("other", value(1))
		cl.want(t, "k", 1)
		if reads := c.hub.Status().Reads - before; reads != 0 {
			t.Errorf("%d reads, want none", reads)
		}
	})
}

func TestFailedReadEndsAWaiter(t *testing.T) {
	forBothKinds(t, func(t *testing.T, c *cluster, follow func(key.Key) *client) {
		cl := follow("k")
		settle()
		c.locked(func() { c.readErr = register.ErrUnreachable })
		c.store("k", value(1))
		settle()
		if s := c.hub.Status(); !errors.Is(cl.err, register.ErrUnreachable) || s.Polls+s.Streams != 0 || len(c.hub.reads) != 0 {
			t.Errorf("error %v, status %+v, %d slots in use", cl.err, s, len(c.hub.reads))
		}
	})
}

// The replicas lose each other while the hub reads through one of them, so no connection of the hub ends.
func TestPollThatReadsThroughAnotherNodeLearnsOfALostMajority(t *testing.T) {
	for _, tc := range []struct {
		name            string
		unheard         []ring.NodeID
		timeout, within time.Duration
	}{
		{"long before its time is up", []ring.NodeID{nodeB, nodeC}, time.Minute, 2 * rereadInterval},
		{"when its time is up", []ring.NodeID{nodeC}, 3 * time.Second, 4 * time.Second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *cluster) {
				for _, node := range tc.unheard {
					c.silence(node, true)
				}
				began := time.Now()
				time.AfterFunc(2*time.Second, func() { c.locked(func() { c.readErr = register.ErrUnreachable }) })
				err := c.hub.Wait(t.Context(), Poll{Key: "k", Timeout: tc.timeout, Read: func() (register.Record, bool, error) {
					rec, err := c.read(t.Context(), "k")
					return rec, false, err
				}})
				if took := time.Since(began); !errors.Is(err, register.ErrUnreachable) || took > tc.within || len(c.hub.reads) != 0 {
					t.Errorf("got %v after %v, with %d slots in use", err, took, len(c.hub.reads))
				}
			})
		})
	}
}

func TestStopReleasesWaitersWithoutARead(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		poll, stream := c.poll("k"), c.stream("k")
		settle()
		before := c.hub.Status().Reads
		c.stop()
		synctest.Wait()
		if !poll.ended || poll.err != nil || !errors.Is(stream.err, register.ErrStopped) || c.hub.Status().Reads != before {
			t.Errorf("poll: ended %v with %v; stream: %v; status %+v", poll.ended, poll.err, stream.err, c.hub.Status())
		}
	})
}

func TestPollWakesAtTheKeysDeadline(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		rec := value(1)
		rec.Metadata = register.Lifetime{TTL: 3 * time.Second}.Begin(nil, time.Now())
		c.store("k", rec)
		cl := c.poll("k")
		cl.want(t, "k", 1)
		cl.want(t, "k", 0)
	})
}

func TestWaitersShareFewReads(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		var reading, answered atomic.Int64
		for range 10 * readsMax {
			go func() {
				_ = c.hub.Wait(t.Context(), Poll{Key: "k", Timeout: time.Hour, Read: func() (register.Record, bool, error) {
					defer reading.Add(-1)
					if n := reading.Add(1); n > readsMax {
						t.Errorf("%d reads at a time", n)
					}
					rec, err := c.read(t.Context(), "k")
					return rec, rec.Present(), err
				}})
				answered.Add(1)
			}()
		}
		settle()
		c.store("k", value(1))
		if settle(); answered.Load() != 10*readsMax {
			t.Errorf("%d waiters were answered, want %d", answered.Load(), 10*readsMax)
		}
	})
}

func TestFeedsAreFollowedOnlyForWaiters(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		fetches := func() (n int) {
			c.locked(func() { c.fetches = 0 })
			settle()
			c.locked(func() { n = c.fetches })
			return n
		}
		for range 2 {
			if n := fetches(); n != 0 {
				t.Fatalf("%d fetches without waiters", n)
			}
			began, reads := time.Now(), 0
			err := c.hub.Wait(t.Context(), Poll{Key: "k", Timeout: time.Second, Read: func() (register.Record, bool, error) {
				reads++
				return register.Record{}, false, nil
			}})
			if took := time.Since(began); err != nil || took != time.Second || reads != 1 || fetches() == 0 {
				t.Errorf("the poll took %v and %d reads, and ended with %v", took, reads, err)
			}
			time.Sleep(linger)
		}
	})
}

func TestStreamShowsWhatIsThereAndThenEachChangeOnce(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		for _, k := range []key.Key{"a/1", "a/2", "a/secret", "b/1"} {
			c.store(k, value(1))
		}
		cl := c.streamOf(listing.Query{Prefix: "a/", Within: []string{"a/1", "a/2", "a/3", "b/"}}, nil)
		cl.wantLog(t, "reset +a/1 +a/2 synced")
		for _, node := range []ring.NodeID{nodeA, nodeB, nodeC} {
			c.store("a/1", tombstone(2), node)
			c.store("a/3", value(2), node)
			c.store("a/30", tombstone(2), node)
			c.store("a/secret", value(2), node)
			c.store("b/1", value(2), node)
			settle()
		}
		cl.wantLog(t, "-a/1 +a/3")
		c.hub.ConnectionEnded()
		cl.wantLog(t, "reset +a/2 +a/3 synced")
	})
}

func TestStreamShowsNoHiddenKey(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		cl := c.stream("")
		cl.wantLog(t, "reset synced")
		c.store(key.Key("a").Version("1"), value(1))
		c.store("a", value(2))
		cl.wantLog(t, "+a")
	})
}

func TestStreamDeletesAKeyThatItHasForgotten(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		for i := range sentMax + 1 {
			c.store(key.Key(fmt.Sprint("k", i)), value(1))
		}
		cl := c.stream("k")
		cl.want(t, "k0", 1)
		c.store("k0", tombstone(2))
		cl.want(t, "k0", 0)
	})
}

func TestStalledStreamsDelayNobodyAndStartOver(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		resume := make(chan struct{})
		var stalled *client
		for range listsMax + 1 {
			stalled = c.streamOf(listing.Query{Prefix: "k"}, func() { <-resume })
		}
		settle()
		c.stream("other").wantLog(t, "reset synced")
		for i := range backlogMax + 1 {
			c.store(key.Key(fmt.Sprint("k", i)), tombstone(1), nodeA)
		}
		c.store("k", value(1))
		settle()
		close(resume)
		stalled.wantLog(t, "reset synced reset +k synced")
	})
}

func TestFeedPagesAreBoundedAndLoseNothing(t *testing.T) {
	f := NewFeed()
	f.Close()
	at := f.After(t.Context(), inventory.FeedPosition{}).Next
	for i := range feedLength {
		rec := value(i + 1)
		f.Add(key.Key(strings.Repeat("k", 1+i/16)), &rec)
	}
	for seen := 0; seen < feedLength; {
		page, keyBytes := f.After(t.Context(), at), 0
		for _, n := range page.Notices {
			if seen, keyBytes = seen+1, keyBytes+len(n.Key); n.Version != value(seen).Version {
				t.Fatalf("notice %d has the version %v", seen, n.Version)
			}
		}
		if n := len(page.Notices); page.Gap || n == 0 || n > inventory.FeedNoticesMax || keyBytes > inventory.FeedBytesMax+key.Max {
			t.Fatalf("after %d notices: gap %v, %d notices, %d bytes", seen, page.Gap, n, keyBytes)
		}
		at = page.Next
	}
}
