package observe

import (
	"slices"

	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/base/telemetry"
	"github.com/estorajed/estorajed/internal/cluster/peer"
	"github.com/estorajed/estorajed/internal/model/health"
	"github.com/estorajed/estorajed/internal/model/register"
	"github.com/estorajed/estorajed/internal/replication/coordinator"
	"github.com/estorajed/estorajed/internal/replication/repair"
	"github.com/estorajed/estorajed/internal/store"
)

// The constants in this file are indexes into a label's list of values. They select a series in telemetry.Family.At.

// RouteKey is the first value of the "route" label. All values come from the API's table of routes.
const RouteKey = 0

// Values of the "method" label.
const (
	MethodGet = iota
	MethodHead
	MethodPost
	MethodPut
	MethodDelete
	MethodPatch
	MethodOther
)

// Values of the "code_class" label.
const (
	Class1xx = iota
	Class2xx
	Class3xx
	Class4xx
	Class5xx
)

// Values of the "op" label of the coordinator.
const (
	OpGet = iota
	OpPut
	OpDelete
)

// Values of the "consistency" label.
const (
	Linearizable = iota
	Eventual
)

// Values of the "result" label: how an operation of the coordinator or of the store ended.
const (
	ResultOK = iota
	ResultNotFound
	ResultPrecondition
	ResultUnavailable
	ResultUnknown
	ResultFull
	ResultOverload
	ResultDamaged
	ResultClient // the client disconnected, or its body did not match its headers
	ResultError
)

// Values of the "phase" label. Look asks a replica for its accepted state. Prepare, Accept and Learn are the phases of
// Paxos. Purge allows a replica to remove a tombstone.
const (
	PhaseLook = iota
	PhasePrepare
	PhaseAccept
	PhaseLearn
	PhasePurge
)

// Values of the "op" label of the store.
const (
	StoreHead = iota
	StoreRead
	StoreStage
	StorePut
	StoreRaiseCeiling
	StorePurge
	StoreClear
)

// Values of the "result" label for metrics that distinguish only success and failure.
const (
	Done = iota
	Failed
)

// Values of the "reason" label: why another node coordinates an operation.
const (
	ForwardNoCopy    = iota // this node has no copy of the key
	ForwardPreferred        // the key is contended, so its first live replica coordinates all writes
)

// Values of the "cause" label: why one coordinator took over an operation from another.
const (
	TakeoverUnreachable = iota
	TakeoverLate
	TakeoverLost
	TakeoverFailed
)

// Values of the "role" label. The primary is the first node in a partition's preference order.
const (
	RolePrimary = iota
	RoleReplica
)

// Values of the "state" label of partitions that are missing a copy; see ring.Health.
const (
	ImpairedDegraded = iota
	ImpairedUnavailable
	ImpairedReadOnly
	ImpairedDamaged
)

// Values of the "result" label: how the move of a partition to other nodes ended.
const (
	MoveCompleted = iota
	MoveRolledBack
)

// Values of the "direction" label.
const (
	DirectionIn = iota
	DirectionOut
)

// Values of the "kind" label of requests to peers. The first five equal the Phase constants.
const (
	RequestLook = iota
	RequestPrepare
	RequestAccept
	RequestLearn
	RequestPurge
	RequestRead
	RequestExecute
	RequestGet
	RequestStage
)

// Values of the "result" label: how a comparison of copies with a peer ended.
const (
	RepairEqual = iota
	RepairDivergent
	RepairFailed
)

func label(name string, values []string) telemetry.Label {
	return telemetry.Label{Name: name, Values: values}
}

// toStrings converts values of a named string type to plain strings.
func toStrings[T ~string](values ...T) []string {
	strs := make([]string, len(values))
	for i, v := range values {
		strs[i] = string(v)
	}
	return strs
}

// messageKinds returns the names of all kinds of messages between nodes.
func messageKinds() (names []string) {
	for k := range peer.KindFetch + 1 {
		names = append(names, k.String())
	}
	return names
}

// The labels of the metrics catalogue. Where possible, a label takes its values from the package being measured, such
// as api.RouteKey. Two values are never counted: "patience" in Overloads and "recovery" in DetectedBy. They remain so
// that existing queries keep working.
var (
	Routes  = label("route", api.Routes())
	Methods = label("method", []string{
		MethodGet: "GET", MethodHead: "HEAD", MethodPost: "POST", MethodPut: "PUT", MethodDelete: "DELETE", MethodPatch: "PATCH", MethodOther: "_OTHER",
	})
	Codes = label("code", []string{
		"200", "201", "202", "204", "206", "207", "304", "400", "401", "403", "404", "405", "408", "409", "411", "412", "413", "416", "417", "423", "429", "431",
		"499", "500", "501", "503", "504", "507", "other",
	})
	CodeClasses = label("code_class", []string{Class1xx: "1xx", Class2xx: "2xx", Class3xx: "3xx", Class4xx: "4xx", Class5xx: "5xx"})
	Rejections  = label("reason", append(api.Reasons(), "other"))
	Ops         = label("op", []string{OpGet: "get", OpPut: "put", OpDelete: "delete"})
	Consistency = label("consistency", []string{Linearizable: "linearizable", Eventual: "eventual"})
	Results     = label("result", []string{
		ResultOK: "ok", ResultNotFound: "not_found", ResultPrecondition: "precondition", ResultUnavailable: "unavailable",
		ResultUnknown: "unknown", ResultFull: "full", ResultOverload: "overload", ResultDamaged: "damaged",
		ResultClient: "client", ResultError: "error",
	})
	Phases = label("phase", []string{
		PhaseLook: register.Look.String(), PhasePrepare: register.Prepare.String(), PhaseAccept: register.Accept.String(),
		PhaseLearn: register.Learn.String(), PhasePurge: register.Purge.String(),
	})
	Overloads   = label("where", []string{coordinator.OverloadOperations, coordinator.OverloadTurn, "patience", "other"})
	FoldResults = label("result", []string{"shared", "split"})
	Forwards    = label("reason", []string{ForwardNoCopy: coordinator.ReasonNoCopy, ForwardPreferred: coordinator.ReasonPreferred})
	Takeovers   = label("cause", []string{
		TakeoverUnreachable: "unreachable", TakeoverLate: "late", TakeoverLost: "lost", TakeoverFailed: "failed",
	})
	StoreOps = label("op", []string{
		StoreHead: "head", StoreRead: "read", StoreStage: "stage", StorePut: "put", StoreRaiseCeiling: "raise_ceiling",
		StorePurge: "purge", StoreClear: "clear",
	})
	DoneFailed  = label("result", []string{Done: "ok", Failed: "error"})
	DetectedBy  = label("detected_by", []string{store.FoundByRead, "recovery", store.FoundByScrub})
	Roles       = label("role", []string{RolePrimary: "primary", RoleReplica: "replica"})
	MoveResults = label("result", []string{MoveCompleted: "completed", MoveRolledBack: "taken_back"})
	Impairments = label("state", []string{ImpairedDegraded: "degraded", ImpairedUnavailable: "unavailable", ImpairedReadOnly: "read_only", ImpairedDamaged: "damaged"})
	Nodes       = label("peer", nil)
	Directions  = label("direction", []string{DirectionIn: "in", DirectionOut: "out"})
	Messages    = label("kind", messageKinds())
	Requests    = label("kind", slices.Concat(Phases.Values, []string{
		peer.KindRead.String(), peer.KindExecute.String(), peer.KindGet.String(), peer.KindStage.String(),
	}))
	RepairCauses     = label("cause", toStrings(repair.CauseHint, repair.CauseRound, repair.CauseDamage, repair.CauseSuspect))
	RepairResults    = label("result", toStrings(repair.Sound, repair.Updated, repair.Settled, repair.Mended, repair.Blocked, repair.Failed))
	RepairObstacles  = label("cause", toStrings(repair.ObstacleDamaged, repair.ObstacleSilent))
	RepairRounds     = label("result", []string{RepairEqual: "equal", RepairDivergent: "divergent", RepairFailed: "error"})
	RepairPartitions = label("result", RepairRounds.Values[:RepairFailed])
	Refusals         = label("reason", []string{
		peer.ReasonGarbage, peer.ReasonMalformed, peer.ReasonOversized, peer.ReasonVersion, peer.ReasonCluster,
		peer.ReasonNode, peer.ReasonAddressee, peer.ReasonIncarnation, peer.ReasonStale, peer.ReasonClone, "other",
	})
	DownReasons = label("reason", []string{peer.DownSilent, peer.DownBroken, peer.DownStopped, "other"})
	States      = label("state", toStrings(health.States()...))
)
