package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/testing/poll"
)

// awaitRecovery waits until the cluster is healthy. It returns a violation (a product failure) if that takes longer
// than recoveryTimeout.
func (c *campaign) awaitRecovery(ctx context.Context) error {
	recoveryCtx, cancel := context.WithTimeout(ctx, recoveryTimeout)
	defer cancel()
	err := c.awaitHealthy(recoveryCtx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return violationf("the cluster is still unhealthy %v after the fault: %w", recoveryTimeout, err)
	}
	return nil
}

// awaitHealthy waits until every node is ready and sees all other nodes and etcd as healthy.
func (c *campaign) awaitHealthy(ctx context.Context) error {
	return poll.Await(ctx, func() error {
		for _, m := range c.members {
			if !m.Running() {
				return fmt.Errorf("%s has exited: %s", m, m.LogTail())
			}
		}
		for _, m := range c.members {
			if err := m.checkHealthy(ctx, len(c.members)); err != nil {
				return fmt.Errorf("%s: %w", m, err)
			}
		}
		return nil
	})
}

// statusTimeout limits the wait for a node's status.
const statusTimeout = 2 * time.Second

// checkHealthy returns nil if the node's status shows a healthy cluster. The cluster must have the given number of
// members, and all must be ready. No partition may be left to move, and etcd must be healthy.
func (m *member) checkHealthy(ctx context.Context, nodes int) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := m.checkResponse(ctx, "_ready", http.StatusOK, ""); err != nil {
		return err
	}
	s, err := m.client.API.Status(ctx)
	if err != nil {
		return err
	}
	if s.Rebalance == nil {
		return fmt.Errorf("/_cluster_status shows that the node waits: %s", s.Waiting)
	}
	for _, other := range s.Members {
		if !other.Ready {
			return fmt.Errorf("/_cluster_status shows that %s is %s: %s", other.Name, other.State, other.Reason)
		}
		if other.Full {
			return fmt.Errorf("/_cluster_status shows that the disk of %s is full", other.Name)
		}
	}
	if s.Rebalance.Left > 0 {
		return fmt.Errorf("/_cluster_status shows that %d partitions still have to move: %s", s.Rebalance.Left, s.Rebalance.WaitReason)
	}
	voters := 0
	for _, v := range s.Etcd.Voters {
		if !v.Healthy {
			return fmt.Errorf("/_cluster_status shows that the etcd member on %s is not healthy", v.Name)
		}
		voters++
	}
	if len(s.Members) != nodes || voters == 0 || voters%2 == 0 || !s.Etcd.HasLeader || !s.Etcd.Connected {
		return fmt.Errorf("unexpected members or etcd state: %+v", s)
	}
	return nil
}

// checkCopiesEqual returns nil if every pair of nodes has compared its copies since the clients' last write, and found
// them equal. Otherwise the error lists the pairs that have not.
func (c *campaign) checkCopiesEqual(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var errs []error
	for _, m := range c.members {
		s, err := m.client.API.Status(ctx)
		if s.Repair == nil {
			s.Repair = &apitypes.Repair{}
		}
		if err == nil && len(s.Repair.Peers) != len(c.members)-1 {
			err = errors.New("the number of peers is wrong")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("/_cluster_status of %s says %+v: %w", m, s.Repair, err))
			continue
		}
		for _, p := range s.Repair.Peers {
			if p.OwedKeys > 0 || p.Differing > 0 || p.AgreedSeconds == 0 || p.AgreedSeconds > time.Since(c.lastWrite).Seconds() {
				errs = append(errs, fmt.Errorf("the copies of %s and %s are not known to be equal: %+v", m, p.Name, p))
			}
		}
	}
	return errors.Join(errs...)
}
