//go:build unobserved

package node

import (
	"context"
	"fmt"
	"os"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/feature/cas"
	"github.com/estorajed/estorajed/internal/model/ring"
	"github.com/estorajed/estorajed/internal/node/observe"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/listing"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/replication/replica"
	"github.com/estorajed/estorajed/internal/store"
)

// This build leaves out the metrics, traces and logs around the node's components, so that their cost can be measured.
// Only the benchmark uses this build. The message below warns anybody who runs it by accident.
var _, _ = fmt.Fprintln(os.Stderr, "THIS BUILD OBSERVES NOTHING: requests produce no metrics, traces or log lines; use this build only for benchmarks")

func (instrumentation) Keys(next cas.Keys) cas.Keys            { return next }
func (instrumentation) Requests() api.Events                   { return api.Events{} }
func (instrumentation) Store(next replica.Store) replica.Store { return next }
func (instrumentation) StoreEvents() store.Events              { return store.Events{} }

func (instrumentation) ReplicaEvents() replica.Events { return replica.Events{} }

func (instrumentation) CoordinatorEvents(ring.NodeID) coordinator.Events { return coordinator.Events{} }

func (instrumentation) Listing(_ ring.NodeID, c listing.Config) listing.Config { return c }

func (instrumentation) RepairEvents() repair.Events                              { return repair.Events{} }
func (instrumentation) Peer(next observe.Peer) coordinator.Peer                  { return next }
func (instrumentation) Local(next peer.Local) peer.Local                         { return next }
func (instrumentation) PeerEvents() peer.Events                                  { return peer.Events{} }
func (instrumentation) Extract(ctx context.Context, _, _ string) context.Context { return ctx }

func (instrumentation) Inject(context.Context) (string, string)              { return "", "" }
func (instrumentation) Hop(context.Context) (string, int)                    { return "", 0 }
func (instrumentation) AppendTraceparent(_ context.Context, b []byte) []byte { return b }
