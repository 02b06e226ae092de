package overview

import (
	"slices"

	"github.com/estorajed/estorajed/internal/model/apitypes"
	"github.com/estorajed/estorajed/internal/model/health"
)

// A Check says all about one code of findings. The manual's table is made from the checks.
type Check struct {
	Code     string
	Severity string
	Meaning  string // a clause
	Step     string // unless a finding has a better one; NODE stands for its nodes

	place   place
	routine bool // an orderly restart or a move brings it about too
	private bool // its words may name prefixes, backups or balancers, which not every client may see
	run     func(*judge)
}

// A place says where a finding stands in the headline.
type place int

const (
	nowhere place = iota
	cause         // first; it also begins the status
	state         // next
	effect        // last; only the worst is named
)

const (
	notice  = apitypes.SeverityNotice
	warning = apitypes.SeverityWarning
	outage  = apitypes.SeverityOutage

	// The codes that other checks or the views ask for.
	notServing      = "not_serving"
	notReady        = "not_ready"
	requestsFailing = "requests_failing"
	requestsSlow    = "requests_slow"
	copiesMissing   = "copies_missing"

	onlyWait = "There is nothing to do but wait: the nodes restore the missing copies by themselves."
)

// NodeDown is the code for a node from which no heartbeats arrive.
const NodeDown = "node_down"

// Checks returns the checks, the most urgent first. Each sees the findings of those before it.
func Checks() []Check {
	var faults []Check
	for _, k := range health.Kinds() {
		faults = append(faults, Check{Code: string(k.Cause), Severity: warning, place: cause, run: (*judge).faults, Meaning: k.Meaning, Step: k.Step})
	}
	return slices.Concat(faults, nodeChecks(), keyChecks(), ownChecks(), settingChecks(), notices())
}

func nodeChecks() []Check {
	return []Check{
		{
			Code: "falls_behind", Severity: warning, place: cause, run: (*judge).fallingBehind,
			Meaning: "the node takes writes more slowly than they come",
			Step:    "Give NODE a faster link or disk, or write less. Until it has caught up, stop no other node.",
		},
		{
			Code: NodeDown, Severity: warning, place: state, routine: true, run: (*judge).downNodes,
			Meaning: "no heartbeats arrive from the node",
			Step:    "Start NODE again, or repair the network. If its disk is lost, the status has the command.",
		},
		{
			Code: "disk_failed", Severity: warning, place: state, run: (*judge).failedDisks,
			Meaning: "the node takes no more writes after an error of its disk",
			Step:    "Check the disk of NODE. Move its data directory to a healthy disk, and start the node there.",
		},
		{
			Code: "disk_hung", Severity: warning, place: state, run: inState(health.DiskHung, "the disk of NODE does not answer"),
			Meaning: "the node's disk does not answer",
			Step:    "Check the disk of NODE. The node goes on by itself once the disk answers.",
		},
		{
			Code: "disk_full", Severity: warning, place: state, run: (*judge).fullDisks,
			Meaning: "the node's disk refuses values; a write gets 507 if most of its key's nodes are full",
			Step:    "Free disk space on NODE: delete large values or other files, or grow the disk. Writes resume by themselves.",
		},
		{
			Code: "clock_ahead", Severity: warning, place: state, run: inState(health.ClockAhead, "the clock of NODE is too far ahead"),
			Meaning: "the node's clock is more than a day ahead",
			Step:    "Correct the clock of NODE. 'estorajed health' there says what else the node needs.",
		},
		{
			Code: notReady, Severity: warning, place: state, routine: true, run: (*judge).unreadyNodes,
			Meaning: "the node is starting or stopping, or takes no requests for another reason",
			Step:    "If this lasts, 'estorajed health' on NODE says what the node needs.",
		},
	}
}

// keyChecks find what clients get.
func keyChecks() []Check {
	return []Check{
		{
			Code: requestsFailing, Severity: warning, place: cause, run: (*judge).failingRequests,
			Meaning: "requests at the node keep getting 5xx or 429; an outage if that is so at most nodes",
			Step:    "Unless another finding explains that, read the failed requests of NODE in its log, or in its web UI under Requests.",
		},
		{
			Code: requestsSlow, Severity: warning, place: cause, run: (*judge).slowRequests,
			Meaning: "1 % or more of the requests at the node keep taking over a second",
			Step:    "Unless another finding explains that, see what they wait for: in the log of NODE, or in its web UI under Requests.",
		},
		{
			Code: notServing, Severity: outage, place: effect, routine: true, run: (*judge).waitingNode,
			Meaning: "the node that was asked does not serve yet",
			Step:    "Wait for NODE, or give it what it waits for. A node that serves shows the cluster's state.",
		},
		{
			Code: "restoring", Severity: outage, place: effect, run: when(func(o *Cluster) bool { return o.Restoring }, "no keys are served until a backup is loaded"),
			Meaning: "the cluster waits for a backup",
			Step:    "Load a backup with 'estorajed recover BACKUP'. Until then, clients get 503.",
		},
		{
			Code: "keys_unavailable", Severity: outage, place: effect, run: (*judge).unavailableKeys,
			Meaning: "too few copies of some keys can be reached",
			Step:    "Bring back the nodes that the verdict names.",
		},
		{
			Code: "keys_damaged", Severity: outage, place: effect, run: when(func(o *Cluster) bool { return o.Damaged > 0 }, "some keys are damaged"),
			Meaning: "too few intact copies of some keys can be reached",
			Step:    "The nodes' logs name the damaged files. A key is repaired once enough intact copies can be reached. If there are none, write or delete the key.",
		},
		{
			Code: "keys_read_only", Severity: outage, place: effect, run: when(func(o *Cluster) bool { return o.ReadOnly > 0 }, "some or all writes fail, but all keys can be read"),
			Meaning: "too few copies of some keys take writes, or the node that was asked takes none",
			Step:    "Mend the disks that the verdict names.",
		},
		{
			Code: "moves_held", Severity: warning, run: (*judge).heldMoves,
			Meaning: "moves are paused or canceled",
			Step:    "Let them go on with 'estorajed resume'.",
		},
		{
			Code: copiesMissing, Severity: warning, place: effect, routine: true, run: (*judge).missingCopies,
			Meaning: "all keys are served, but some lack a copy",
			Step:    "Stop no other node until the copies are back.",
		},
	}
}

// ownChecks find what only a node itself can tell.
func ownChecks() []Check {
	return []Check{
		{
			Code: "etcd_failed", Severity: warning, run: (*judge).failedEtcd,
			Meaning: "the node's etcd cannot run with its files",
			Step:    "Check the disk of NODE, and restart the node. If that does not help, the status has the command.",
		},
		{
			Code: apitypes.EtcdTrouble, Severity: warning, run: (*judge).reportedProblems,
			Meaning: "etcd has no quorum or an alarm, or the node cannot use it; members and ring do not change meanwhile",
			Step:    "The log of NODE has the details.",
		},
		{
			Code: apitypes.ClockWrong, Severity: warning, run: (*judge).reportedProblems,
			Meaning: "the node's system clock is far from the time by which it works",
			Step:    "Check the clock of NODE with 'timedatectl'.",
		},
		{
			Code: apitypes.ConnectionsUsedUp, Severity: warning, run: (*judge).reportedProblems,
			Meaning: "the node has as many connections as it may",
			Step:    "Find the client with 'estorajed top', or raise the limit on open files of NODE.",
		},
		{
			Code: apitypes.TokenFileIgnored, Severity: warning, run: (*judge).reportedProblems,
			Meaning: "an edit of the node's token file or rules has had no effect",
			Step:    "The log of NODE has the details.",
		},
		{
			Code: apitypes.CertificateExpired, Severity: warning, run: (*judge).reportedProblems,
			Meaning: "the node's certificate or its CA has expired",
			Step:    "Renew the certificate of NODE. The node loads it by itself.",
		},
		{
			Code: "older_release", Severity: warning, run: (*judge).olderProblem,
			Meaning: "the node that was asked runs a release without findings, and reports trouble",
			Step:    "Ask a node of a newer release for the next step.",
		},
		{
			Code: "other_cluster", Severity: warning, run: (*judge).otherClusters,
			Meaning: "nodes of two clusters meet, or a second cluster could form",
			Step:    "Let clients reach only the cluster that has your keys.",
		},
		{
			Code: "gave_back", Severity: warning, run: each(func(m Member) bool { return m.GaveBack }, "NODE gives its partitions back, because its disk is full"),
			Meaning: "the node's disk has filled up while it joined",
			Step:    "Give NODE a larger disk or a lower -weight, and restart it.",
		},
	}
}

func settingChecks() []Check {
	return []Check{
		{
			Code: "certificate_ends", Severity: warning, run: (*judge).endingCertificates,
			Meaning: "the node's certificate or its CA ends within 30 days",
			Step:    "Renew it on the machine that has the CA's key, and copy the new files to the node.",
		},
		{
			Code: "balancer_certificate_ends", Severity: warning, private: true, run: (*judge).endingBalancers,
			Meaning: "a balancer's certificate ends within 30 days",
			Step:    "Renew it on the balancer's machine.",
		},
		{
			Code: "backups_stopped", Severity: warning, private: true, run: (*judge).stoppedBackups,
			Meaning: "the last backup is over 36 hours old, or its node has left",
			Step:    "Read the log of the backups, or turn them on at another node.",
		},
		{
			Code: "open_node", Severity: warning,
			run:     at(func(o *Cluster) []string { return o.exposed }, "anyone who can reach NODE may read, write and delete all keys without a token"),
			Meaning: "other machines may use the node without a token",
			Step:    "Require tokens or client certificates, or let NODE listen only on loopback.",
		},
		{
			Code: apitypes.GuardsDiffer, Severity: warning, run: (*judge).reportedProblems,
			Meaning: "only some nodes require a token, a client certificate or TLS",
			Step:    "Give all nodes the same settings.",
		},
		{
			Code: "tokens_differ", Severity: warning, run: (*judge).differentTokens,
			Meaning: "the nodes have different token files",
			Step:    "Give all nodes the same -token-file.",
		},
		{
			Code: "rules_differ", Severity: warning, run: (*judge).differentRules,
			Meaning: "the nodes have different rules for prefixes",
			Step:    "Give all nodes the same rules for prefixes, and reload them.",
		},
		{
			Code: "policy_differs", Severity: warning, routine: true,
			run:     at(func(o *Cluster) []string { return o.behind }, "the latest change of tokens and rules has not reached all nodes: ASKED differs from NODE"),
			Meaning: "the latest change of tokens and rules has not reached all nodes",
			Step:    "If this lasts, read the logs of both.",
		},
		{
			Code: "secret_changed", Severity: warning,
			run: at(func(o *Cluster) []string { return o.nodesBySecret[apitypes.SecretChanged] },
				"the file of -secret on NODE has another CA than the cluster; that changes no token and no certificate, but an empty node cannot join with it"),
			Meaning: "the node's file of -secret has another CA than the cluster",
			Step:    "'sudo estorajed secret NEW_FILE' on a node writes one that fits.",
		},
		{
			Code: "secret_unreadable", Severity: warning,
			run:     at(func(o *Cluster) []string { return o.nodesBySecret[apitypes.SecretUnreadable] }, "the file of -secret on NODE cannot be read"),
			Meaning: "the node's file of -secret cannot be read",
			Step:    "Put it back. A node needs it after the loss of its disk.",
		},
		{
			Code: "too_few_zones", Severity: warning, run: (*judge).vitalZones,
			Meaning: "the loss of one zone would make keys unavailable",
			Step:    "Spread the nodes over three zones or more, and keep three copies or more of each key.",
		},
		{
			Code: "quota_used", Severity: warning, private: true, run: (*judge).usedQuotas,
			Meaning: "a prefix has used 90 % of its quota, or more",
			Step:    "Delete keys with the prefix, or raise its -quota.",
		},
	}
}

func notices() []Check {
	return []Check{
		{
			Code: "largest_prefixes", Severity: notice, private: true, run: (*judge).largestPrefixes,
			Meaning: "a full disk has counted its largest prefixes",
			Step:    "Look closer with 'estorajed du'.",
		},
		{
			Code: "index_building", Severity: notice, run: (*judge).buildingIndexes,
			Meaning: "the node takes no part in lists until its index of keys is built",
			Step:    "Wait until it is done.",
		},
		{
			Code: "tokens_not_required", Severity: notice,
			run:     at(func(o *Cluster) []string { return o.unguarded }, "with an empty data directory, NODE would need no token"),
			Meaning: "with an empty data directory, the node would need no token",
			Step:    "Set -require-tokens on NODE.",
		},
		{
			Code: "settings_ignored", Severity: notice,
			run:     at(func(o *Cluster) []string { return o.withOwn }, "the cluster holds the tokens and rules, so those in the settings of NODE are ignored"),
			Meaning: "the node has tokens or rules of its own, which the cluster's override",
			Step:    "Remove the rules there, and write {} into the token file.",
		},
		{
			Code: "small_cluster", Severity: notice, run: (*judge).smallCluster,
			Meaning: "the cluster has fewer nodes than -replicas, which may be intended",
			Step:    "Add nodes.",
		},
	}
}
