package virtual

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/estorajed/estorajed/internal/model/inventory"
	"github.com/estorajed/estorajed/internal/model/key"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/replication/listing"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/testing/history"
)

const listRate = 50 // of the operations are lists, in thousandths

// numbered returns the metadata of a value. A list does not show values, so the content type carries the value's number.
func numbered(value uint64) []register.Field {
	return []register.Field{{Name: register.ContentType, Value: fmt.Sprint(value)}}
}

// newLister returns the node's Lister, which scans the other nodes over the simulated network. With shortScans, their
// answers end at different keys.
func (in *incarnation) newLister(shortScans bool) *listing.Lister {
	return listing.New(listing.Config{
		Table: in.saved.Load, Hash: hash,
		Scan: func(ctx context.Context, node ring.NodeID, epoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
			if shortScans {
				r.Limit = pick(in.rng, 1, 3, r.Limit)
			}
			if node == in.id {
				return in.scan(epoch, r)
			}
			got, _, err := exchange(ctx, in.linkTo(node), true, func(_ context.Context, s *session) response[inventory.ScanAnswer] {
				answer, err := s.to.scan(epoch, r)
				return response[inventory.ScanAnswer]{answer, err}
			}, nil)
			if err == nil {
				err = toWireError(got.err)
			}
			return got.value, err
		},
		Read: func(ctx context.Context, k key.Key) (register.Record, error) {
			in.counts.inc("reads for lists")
			return in.readRecord(ctx, k)
		},
	})
}

func (in *incarnation) scan(tableEpoch uint64, r inventory.ScanRequest) (inventory.ScanAnswer, error) {
	scanner := replica.Scanner{Node: in.id, Table: in.saved.Load, Epoch: in.partitionEpoch, Index: in.store.Scan}
	return scanner.Scan(tableEpoch, r)
}

// list lists all keys at a node. What it shows of each key joins the history, as a read that lasted as long as the list.
func (c *client) list(ctx context.Context, n *incarnation) error {
	began := c.tick()
	var all listing.Page
	finished := make(chan error, 1)
	n.clients.Go(func() {
		n.waitWhileFrozen(n.ctx)
		finished <- n.newLister(true).List(ctx, listing.Query{}, func(p listing.Page) error {
			all.Items, all.MayLackKeys = append(all.Items, p.Items...), all.MayLackKeys || p.MayLackKeys
			return nil
		})
	})
	select {
	case err := <-finished:
		if err != nil {
			return err
		}
	case <-n.ctx.Done():
		return errDied
	}
	if n.ended.Load() {
		return errDied
	}
	c.counts.inc("lists")
	ended := c.tick()
	for _, k := range c.allKeys() {
		op := history.Operation{Key: string(k), Kind: history.List, Result: history.Done}
		switch i := slices.IndexFunc(all.Items, func(item listing.Item) bool { return item.Key == k }); {
		case i < 0 && all.MayLackKeys, i >= 0 && all.Items[i].Damaged: // the list admits that it does not know
			continue
		case i >= 0:
			if op.Got, _ = strconv.ParseUint(all.Items[i].Type, 10, 64); op.Got == 0 {
				c.fail("%s: %v lists it with the content type %q, which no client wrote", k, n.id, all.Items[i].Type)
			}
		}
		c.recordOp(porcupine.Operation{ClientId: c.id, Input: op, Call: began, Return: ended})
	}
	return nil
}

// describeUnlisted describes a node that cannot list the keys. It returns "" if all can.
func (c *client) describeUnlisted() string {
	for _, m := range c.machines {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		err := errDied
		if n := m.incarnation.Load(); n != nil {
			err = c.list(ctx, n)
		}
		cancel()
		if err != nil {
			return fmt.Sprintf("%v cannot list the keys: %v", m.id, err)
		}
	}
	return ""
}
