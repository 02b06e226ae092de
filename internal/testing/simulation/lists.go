package simulation

import (
	"slices"
	"time"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
	"github.com/estorajed/estorajed/internal/replication/replica"
)

// This file drives listing.Cursor and replica.Scanner. It stands in for the goroutines of listing.Lister. What a list
// shows of a key joins that key's history, as a read that lasted as long as the list.

const (
	listsOneIn        = 3 // of the runs have a client that lists
	listClient        = 49
	listRoundTimeout  = 300 * time.Millisecond
	listClientTimeout = 3 * time.Second // the client then gives up; overlapping lists would slow porcupine down
)

// runLists makes one list after the other, for as long as other clients work.
func (w *world) runLists() {
	if w.activeClients == 0 {
		return
	}
	next := false
	goOn := func() {
		if !next {
			next = true
			w.after(time.Millisecond+w.randDuration(4*w.profile.thinkTime), w.runLists)
		}
	}
	w.after(listClientTimeout, goOn)
	for _, n := range w.nodes {
		w.scheduleOn(n, 0, func() { w.maintainIndex(n) })
	}
	n := pick(w.rng, w.nodes...)
	if !n.up {
		w.after(20*time.Millisecond, goOn)
		return
	}
	var ops []*clientOp
	for _, c := range w.checkers {
		ops = append(ops, w.newOp(listClient, c, listed, func() {}))
	}
	query := listing.Query{Delimiter: pick(w.rng, "", "", "", "k")} // with the delimiter, all keys are in one folder
	var all listing.Page
	w.scheduleOn(n, 0, func() {
		w.list(n, listing.NewCursor(query), func(p listing.Page) {
			all.Items, all.MayLackKeys = append(all.Items, p.Items...), all.MayLackKeys || p.MayLackKeys
		}, func(ok bool) {
			if ok && !next {
				w.finishList(ops, all)
			}
			goOn()
		})
	})
}

// maintainIndex merges, checks and rebuilds the node's index, if any of that is due.
func (w *world) maintainIndex(n *node) {
	if !slices.Contains(n.tasks, n.indexTask) {
		n.indexTask = n.store.MaintainIndex()
		w.runTask(n, n.indexTask)
	}
}

// list runs the remaining rounds of a list at node n. If that node crashes, onDone never runs.
func (w *world) list(n *node, cursor *listing.Cursor, yield func(listing.Page), onDone func(ok bool)) {
	if cursor.Done() {
		onDone(true)
		return
	}
	w.gatherRound(n, cursor, func(round *listing.Round) {
		if !round.Covered() {
			onDone(false)
			return
		}
		decision := round.Decide()
		w.resolveCandidates(n, cursor, decision.Candidates, func(ok bool) {
			if !ok {
				onDone(false)
				return
			}
			yield(cursor.Advance(decision))
			w.list(n, cursor, yield, onDone)
		})
	})
}

// gatherRound asks all nodes for a few entries, so that their answers end at different keys.
func (w *world) gatherRound(n *node, cursor *listing.Cursor, onDone func(*listing.Round)) {
	table := w.tableOf(n)
	round := cursor.NewRound(table, func(k key.Key) uint64 {
		c := w.checkerOf(string(k))
		return uint64(c.part)<<63 | c.hash&^(1<<63) // the high bit selects the partition
	})
	answered, finished := map[ring.NodeID]bool{}, false
	finish := func() {
		if !finished {
			finished = true
			onDone(round)
		}
	}
	w.scheduleOn(n, listRoundTimeout, finish)
	reply := w.replyTo(n)
	for _, id := range round.Nodes() {
		to, request := w.node(id), round.Request(id)
		request.Limit = pick(w.rng, 1, 2, request.Limit)
		w.send(n, to, func() {
			answer, err := w.scan(to, table.Epoch, request)
			if to.disk.Crashed() {
				return
			}
			reply(to, func() {
				if finished || answered[id] {
					return
				}
				if answered[id] = true; answer.Epoch > table.Epoch {
					w.fetchTable(n)
				}
				if round.Add(id, answer, err); round.Covered() {
					w.scheduleOn(n, w.randDuration(time.Millisecond), finish)
				}
			})
		}, nil)
	}
}

// scan answers a list from a node's index.
func (w *world) scan(n *node, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	if len(n.unscrubbed) > 0 {
		return inventory.ScanAnswer{}, errUnscrubbed
	}
	scanner := replica.Scanner{
		Node: n.id, Table: func() *ring.Table { return w.tableOf(n) }, Epoch: func(part int) uint64 { return w.epochOf(n, part) },
		Index: n.store.Scan, OnNewerEpoch: func(uint64) { w.fetchTable(n) },
	}
	answer, err := scanner.Scan(epoch, r)
	for _, e := range answer.Entries {
		c := w.checkerOf(string(e.Key))
		if n.disk.Crashed() || e.Ballot.IsZero() || slices.Contains(answer.Suspect, n.store.Leaf(e.Key)) {
			continue
		}
		if c.proposed[e.Ballot] != e.Version {
			w.fail("the index of %v has ballot %v with version %v for %s, but no such record was stored", n.id, e.Ballot, e.Version, c.key)
			break
		}
		record := *c.records[e.Version]
		record.Ballot = e.Ballot
		w.checkStoreRecord(n, c, &record)
	}
	return answer, err
}

// resolveCandidates decides the undecided candidates, one after the other.
func (w *world) resolveCandidates(n *node, cursor *listing.Cursor, candidates []listing.Candidate, onDone func(ok bool)) {
	i := slices.IndexFunc(candidates, func(c listing.Candidate) bool { return c.Undecided })
	if i < 0 {
		onDone(true)
		return
	}
	w.counts.ListReads++
	candidate := &candidates[i]
	next := func(ok bool) {
		if !ok {
			onDone(false)
			return
		}
		w.resolveCandidates(n, cursor, candidates[i+1:], onDone)
	}
	if candidate.Folder {
		w.list(n, listing.NewCursor(cursor.FolderQuery(candidate)), candidate.ResolveFolder, next)
		return
	}
	w.get(n, w.checkerOf(string(candidate.Key)), func(res readResult) {
		rec := register.Record{Version: res.version}
		if res.present {
			rec.Kind = register.Data
		}
		next(res.ok && candidate.Resolve(rec, nil) == nil)
	})
}

// finishList checks what a complete list has shown. ops has one operation for each key.
func (w *world) finishList(ops []*clientOp, list listing.Page) {
	w.counts.Lists++
	for _, op := range ops {
		c := op.checker
		i := slices.IndexFunc(list.Items, func(item listing.Item) bool { return item.Folder || item.Key == c.key })
		switch {
		case i < 0 && list.MayLackKeys, i >= 0 && list.Items[i].Folder: // the list claims nothing about this key
			op.end(w, noEffect)
		case i >= 0:
			version := list.Items[i].Version
			w.finishRead(op, readResult{version, true, c.values[w.writes[c.records[version].Operation].value], true})
		default:
			version, found := c.firstAbsence(op.newestSeen)
			if !found {
				w.fail("%s: a list lacks the key, but it has had a value ever since version %v, which clients had seen before", c.key, op.newestSeen)
			}
			w.finishRead(op, readResult{version: version, ok: true})
		}
	}
}

// firstAbsence returns the oldest chosen state without a value that is not older than since. A list does not say which
// tombstone it saw, and the oldest one restricts the rest of the history least.
func (c *checker) firstAbsence(since register.Stamp) (version register.Stamp, found bool) {
	for v := c.chosen.Version; ; v = c.parent[v] {
		if v.IsZero() && !since.IsZero() {
			return version, found
		}
		if v.IsZero() || !c.records[v].Present() {
			version, found = v, true
		}
		if v == since {
			return version, found
		}
	}
}
