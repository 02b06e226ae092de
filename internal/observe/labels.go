package observe

import (
	"github.com/estorajed/estorajed/internal/api"
	"github.com/estorajed/estorajed/internal/coordinator"
	"github.com/estorajed/estorajed/internal/peer"
	"github.com/estorajed/estorajed/internal/register"
	"github.com/estorajed/estorajed/internal/repair"
	"github.com/estorajed/estorajed/internal/telemetry"
)

// Positions of the label route: the API's names for its routes.
const (
	RouteKey = iota
	RouteMetrics
	RouteHealth
	RouteReady
	RouteDiscovery
	RouteDiscoveryPlain
	RouteNodes
	RouteDelete
	RouteStatus
	RouteReserved
	RouteMalformed
)

// Positions of the label method.
const (
	MethodGet = iota
	MethodHead
	MethodPost
	MethodPut
	MethodDelete
	MethodOther
)

// Positions of the label code_class.
const (
	Class1xx = iota
	Class2xx
	Class3xx
	Class4xx
	Class5xx
)

// Positions of the label op of the coordinator.
const (
	OpGet = iota
	OpPut
	OpDelete
)

// Positions of the label consistency.
const (
	Linearizable = iota
	Eventual
)

// Positions of the label result: how an operation of the coordinator or of the store ended.
const (
	ResultOK = iota
	ResultNotFound
	ResultPrecondition
	ResultUnavailable
	ResultUnknown
	ResultFull
	ResultOverload
	ResultDamaged
	ResultClient // the client went away, or its body was not what it had announced
	ResultError
)

// Positions of the label phase.
const (
	PhaseLook = iota
	PhasePrepare
	PhaseAccept
	PhaseLearn
	PhasePurge
)

// Positions of the label op of the store.
const (
	StoreHead = iota
	StoreRead
	StoreStage
	StorePut
	StoreRaiseCeiling
	StorePurge
	StoreClear
)

// Positions of the label result for metrics that know only success and failure.
const (
	Done = iota
	Failed
)

// Positions of the label detected_by.
const (
	ByRead = iota
	ByRecovery
	ByScrub
)

// Positions of the label reason of forwarded operations.
const (
	ForwardNoCopy = iota
	ForwardPreferred
)

// Positions of the label cause of takeovers.
const (
	TakeoverUnreachable = iota
	TakeoverLate
	TakeoverLost
	TakeoverFailed
)

// Positions of the label role: a node comes first for a partition, or holds a further copy.
const (
	RolePrimary = iota
	RoleReplica
)

// Positions of the label state of impaired partitions.
const (
	ImpairedDegraded = iota
	ImpairedUnavailable
)

// Positions of the label result of moves.
const (
	MoveCompleted = iota
	MoveTakenBack
)

// Positions of the label direction.
const (
	DirectionIn = iota
	DirectionOut
)

// Positions of the label kind of requests to peers. The first five equal the positions of the label phase.
const (
	RequestLook = iota
	RequestPrepare
	RequestAccept
	RequestLearn
	RequestPurge
	RequestRead
	RequestCarry
	RequestGet
	RequestStage
)

// Positions of the labels cause and result of repaired keys, as far as the code refers to them.
const (
	RepairDamage  = 2 // the next position is suspect
	RepairMended  = 3
	RepairBlocked = 4
	RepairError   = 5
)

// Positions of the label cause of keys that cannot be repaired.
const (
	BlockedDamaged = iota
	BlockedSilent
)

// Positions of the label result of rounds, and of compared partitions, of repair.
const (
	RepairEqual = iota
	RepairDivergent
	RepairFailed
)

// Positions of the label state.
const (
	StateStarting = iota
	StateServing
	StateReadOnly
	StateDraining
	StateStopping
)

func label(name string, values []string) telemetry.Label {
	return telemetry.Label{Name: name, Values: values}
}

// texts returns values that another package declares with a type of their own.
func texts[T ~string](values ...T) []string {
	all := make([]string, len(values))
	for i, v := range values {
		all[i] = string(v)
	}
	return all
}

// kinds are all kinds of messages between nodes.
func kinds() (names []string) {
	for k := range peer.KindFetch + 1 {
		names = append(names, k.String())
	}
	return names
}

// The labels of the table. Where other packages have constants for the values that they report, the table uses these.
var (
	Routes = label("route", []string{
		RouteKey: api.RouteKey, RouteMetrics: api.RouteMetrics, RouteHealth: api.RouteHealth, RouteReady: api.RouteReady,
		RouteDiscovery: api.RouteDiscovery, RouteDiscoveryPlain: api.RouteDiscoveryPlain, RouteNodes: api.RouteNodes,
		RouteDelete: api.RouteDelete, RouteStatus: api.RouteStatus, RouteReserved: api.RouteReserved, RouteMalformed: api.RouteMalformed,
	})
	Methods = label("method", []string{
		MethodGet: "GET", MethodHead: "HEAD", MethodPost: "POST", MethodPut: "PUT", MethodDelete: "DELETE", MethodOther: "_OTHER",
	})
	Codes = label("code", []string{
		"200", "201", "202", "204", "206", "304", "400", "401", "403", "404", "405", "408", "409", "411", "412", "413", "416", "417", "429", "431", "499",
		"500", "501", "503", "504", "507", "other",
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
	Overloads = label("where", []string{coordinator.OverloadOperations, coordinator.OverloadTurn, "patience", "other"})
	Forwards  = label("reason", []string{ForwardNoCopy: coordinator.ReasonNoCopy, ForwardPreferred: coordinator.ReasonPreferred})
	Takeovers = label("cause", []string{
		TakeoverUnreachable: "unreachable", TakeoverLate: "late", TakeoverLost: "lost", TakeoverFailed: "failed",
	})
	StoreOps = label("op", []string{
		StoreHead: "head", StoreRead: "read", StoreStage: "stage", StorePut: "put", StoreRaiseCeiling: "raise_ceiling",
		StorePurge: "purge", StoreClear: "clear",
	})
	DoneFailed  = label("result", []string{Done: "ok", Failed: "error"})
	DetectedBy  = label("detected_by", []string{ByRead: "read", ByRecovery: "recovery", ByScrub: "scrub"})
	Roles       = label("role", []string{RolePrimary: "primary", RoleReplica: "replica"})
	MoveResults = label("result", []string{MoveCompleted: "completed", MoveTakenBack: "taken_back"})
	Impairments = label("state", []string{ImpairedDegraded: "degraded", ImpairedUnavailable: "unavailable"})
	Nodes       = label("peer", nil)
	Directions  = label("direction", []string{DirectionIn: "in", DirectionOut: "out"})
	Messages    = label("kind", kinds())
	Requests    = label("kind", []string{
		RequestLook: "look", RequestPrepare: "prepare", RequestAccept: "accept", RequestLearn: "learn", RequestPurge: "purge",
		RequestRead: "read", RequestCarry: "carry", RequestGet: "get", RequestStage: "stage",
	})
	RepairCauses     = label("cause", texts(repair.CauseHint, repair.CauseRound, repair.CauseDamage, repair.CauseSuspect))
	RepairResults    = label("result", texts(repair.Sound, repair.Taught, repair.Settled, repair.Mended, repair.Blocked, repair.Failed))
	RepairObstacles  = label("cause", texts(repair.ObstacleDamaged, repair.ObstacleSilent))
	RepairRounds     = label("result", []string{RepairEqual: "equal", RepairDivergent: "divergent", RepairFailed: "error"})
	RepairPartitions = label("result", []string{RepairEqual: "equal", RepairDivergent: "divergent"})
	Refusals         = label("reason", []string{
		peer.ReasonGarbage, peer.ReasonMalformed, peer.ReasonOversized, peer.ReasonVersion, peer.ReasonCluster,
		peer.ReasonNode, peer.ReasonAddressee, peer.ReasonLife, peer.ReasonStale, "other",
	})
	Downs  = label("reason", []string{peer.DownSilent, peer.DownBroken, peer.DownStopped, "other"})
	States = label("state", []string{
		StateStarting: "starting", StateServing: "serving", StateReadOnly: "read_only", StateDraining: "draining", StateStopping: "stopping",
	})
)
