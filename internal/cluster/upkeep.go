package cluster

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/estorajed/estorajed/internal/model/apitypes"
)

// UpdateUpkeep stores what change makes of View.Upkeep. It does not ask etcd if that changes nothing in this node's view.
func (c *Cluster) UpdateUpkeep(ctx context.Context, change func(apitypes.Upkeep) apitypes.Upkeep) error {
	if known := c.view().Upkeep; mustMarshal(change(known)) == mustMarshal(known) {
		return nil
	}
	for range maxIntentAttempts {
		etcd, snap, err := c.connectAndRead(ctx)
		if err != nil {
			return fmt.Errorf("etcd does not answer: %w", err)
		}
		view, err := snap.view()
		if err != nil || view.Settings != c.view().Settings {
			return errors.Join(errOtherCluster, err)
		}
		err = c.commit(ctx, etcd, snap.unchanged(upkeepKey), clientv3.OpPut(upkeepKey, mustMarshal(change(view.Upkeep))))
		if !errors.Is(err, errConflict) {
			return err
		}
	}
	return errConflict
}
