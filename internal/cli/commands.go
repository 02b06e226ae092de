package cli

import (
	"slices"

	"github.com/estorajed/estorajed/internal/node/config"
)

// commandGroups returns all commands, in groups.
func commandGroups() []commandGroup {
	asJSON := config.Flag{Name: "json", Description: "print JSON"}
	watch := config.Flag{Name: "watch", Description: "repeat every two seconds, until Ctrl-C"}
	yes := config.Flag{Name: "yes", Description: "do it; without this flag the command only says what would be lost"}
	prefix := config.Flag{Name: "prefix", Placeholder: "PREFIX", Description: "only the keys that begin with this"}
	selection := []config.Flag{
		{Name: "prefix", Placeholder: "PREFIX", Description: "only the keys that begin with this; may be repeated"},
		{Name: "key", Placeholder: "KEY", Description: "only exactly this key; may be repeated, and combined with -prefix"},
		{Name: "except", Placeholder: "PREFIX", Description: "leave out the keys that begin with this; may be repeated"},
	}
	all := config.Flag{Name: "all", Description: "instead of -prefix: every key of the cluster"}
	noQuestion := config.Flag{Name: "yes", Description: "do not ask; a script needs this"}
	codePage := config.Flag{Name: "code-page", Placeholder: "NAME", Description: "the encoding of an archive's names that are not UTF-8, such as cp932, gbk, cp866 or windows-1252"}
	links := config.Flag{Name: "links", Placeholder: "HOW", Description: "follow or skip symbolic links; by default, each is a problem"}
	expired := config.Flag{Name: "expired", Description: "also take the keys whose deadline has passed; today's -expire rules apply to them"}
	into := config.Flag{Name: "into", Placeholder: "PREFIX", Description: "put this in front of each name in the backup, such as photos/"}
	edited := config.Flag{Name: "edited", Description: "accept files that were changed or removed since 'export -to' wrote the folder"}
	return []commandGroup{
		{"Every day", everydayCommands()},
		{"Look at the cluster", withTarget(nodeFlags(), []command{
			{
				name: "health", run: checkHealth, example: "health -host h2",
				summary: "check whether a node is ready; exit code 0 or 1",
				flags:   []config.Flag{{Name: "settled", Description: "also fail until the node has caught up since its start, has its vote, and is reached by its peers; asks each node of -url"}},
			},
			{
				name: "status", run: status, example: "status -watch",
				summary: "show the verdict, nodes, load, disks, repairs and etcd",
				flags:   []config.Flag{watch, asJSON},
			},
			{
				name: "events", run: events, example: "events -since 12h",
				summary: "show what has happened in the last 30 days: findings, crashes, changes and backups",
				details: "Who has changed the policy, and how, is shown only to an admin token, or with sudo on a node.",
				flags:   []config.Flag{{Name: "since", Placeholder: "TIME", Description: "only from so long ago, such as 12h, or from a time such as 2026-12-24T18:00:00Z; one without a zone is local"}, asJSON},
			},
			{
				name: "top", run: top, example: "top -watch",
				summary: "show the busiest tokens, client addresses and keys of all nodes",
				details: "Without an admin token or sudo on a node, it shows only the traffic of your own token.",
				flags:   []config.Flag{watch, asJSON},
			},
			{
				name: "report", args: "[FILE]", run: writeReport, example: "report",
				summary: "write an archive for a bug report, without secrets, keys or values",
				details: "It takes a token made with -admin, or sudo on a node. FILE is a new .tar.gz file, or - for standard output. " +
					"The command names the nodes that do not answer.",
			},
			{
				name: "explain", args: "KEY", run: explain, example: "explain photos/cat.png",
				summary: "show the replicas of a key and the state of each copy",
				flags:   []config.Flag{asJSON},
			},
		})},
		{"Work on many keys", withTarget(nodeFlags(), []command{
			{
				name: "du", args: "[PREFIX]", run: du, example: "du ccache/",
				summary: "show the keys and bytes of each folder, and their total",
				details: "Sizes count one copy. A quota counts whole blocks, so that figure has a column of its own.",
				flags:   []config.Flag{{Name: "bytes", Description: "print sizes as exact numbers of bytes"}},
			},
			{
				name: "watch", args: "[PREFIX]", run: watchPrefix, example: "watch config/",
				summary: "print the keys with a prefix, and then each change, until Ctrl-C",
				details: "Each line is 'put KEY' or 'delete KEY'. The line 'synced' follows the keys that exist at the start. " +
					"If a node fails, the command goes on at another, and prints what has changed meanwhile.",
				flags: []config.Flag{{Name: "json", Description: "print a line of JSON for each event, with ETag, size and type"}},
			},
			{
				name: "export", args: "[FILE]", run: export, example: "export -prefix photos/ photos.tar.gz",
				summary: "write a backup while the cluster serves: a tar file, or a folder",
				details: "FILE is replaced only on success, and compressed if its name ends with gz. Without it, the tar file goes to standard output. If a node fails, the export goes on at another. " +
					"The exit code is 0 only if the backup is complete.",
				flags: append(slices.Clone(selection), config.Flag{Name: "to", Placeholder: "FOLDER", Description: "write a file for each key into this new or empty folder"}),
			},
			{
				name: "import", args: "[BACKUP]", run: importBackup, example: "import backup.tar.gz",
				summary: "store the keys of a backup, or the files of any folder or archive",
				details: "BACKUP is a folder, a zip file, or a tar file that may be compressed with gzip, zstd, xz or bzip2; the default is standard input. " +
					"Keys that exist are kept, so running the command again resumes it.",
				flags: slices.Concat([]config.Flag{
					{Name: "overwrite", Description: "replace the keys that exist, and print each"},
					{Name: "dry-run", Description: "store nothing; print each key whose value differs, and what would become of it"},
				}, selection, []config.Flag{into, edited, links, codePage, expired}),
			},
			{
				name: "verify", args: "[BACKUP]", run: verify, example: "verify backup.tar.gz",
				summary: "compare the cluster with a backup; exit code 0 or 1",
				details: "BACKUP is what import takes. Each key that differs is printed.",
				flags:   slices.Concat([]config.Flag{{Name: "offline", Description: "ask no cluster; only check that the backup is complete and intact"}}, selection, []config.Flag{into, edited, links, codePage, expired}),
			},
			{
				name: "record", args: "WHAT [FILE]", choices: []string{"backup", "no-backups", "certificate", "no-certificate"}, run: record, example: "record backup backup.tar.gz",
				summary: "have the cluster watch backups, or a balancer's certificate",
				details: "'backup FILE' reads the backup to its end, and 'status' then shows it. An alert fires if no newer one follows within 36 hours, unless you record 'no-backups'. " +
					"'certificate FILE' reports when that of this machine's balancer expires, and 'no-certificate HOST' forgets a balancer. The package's timers record both kinds.",
			},
			{
				name: "delete", run: deletePrefix, example: "delete -prefix tmp/",
				summary: "delete all keys with a prefix; says how many, and asks first",
				details: "Keys that are written after the count are kept.",
				flags:   []config.Flag{prefix, all, noQuestion},
			},
			{
				name: "expire", run: expire, example: "expire -prefix ccache/",
				summary: "give existing keys the deadline of today's -expire rule; asks first",
				details: "It says what would change. A key that no rule covers loses its deadline. Terraform's locks, keys with their own ttl, " +
					"and keys that are written after the count are left alone.",
				flags: []config.Flag{
					prefix,
					all,
					{Name: "own-ttl", Description: "also change keys with their own ttl, even leases"},
					noQuestion,
				},
			},
		})},
		{"Undo", withTarget(nodeFlags(), []command{
			{
				name: "versions", args: "[KEY]", run: listVersions, example: "versions terraform/shop",
				summary: "list the versions that -keep has kept, and who wrote them",
				details: "For a folder, such as terraform/, it lists the earlier versions of all keys in it.",
				flags:   []config.Flag{{Name: "prefix", Placeholder: "PREFIX", Description: "instead of KEY: the earlier versions of these keys, also of deleted ones"}},
			},
			{
				name: "restore", args: "[KEY] [ETAG]", run: restore, example: "restore -prefix config/ -at 20m",
				summary: "put back a key's earlier version, or return a prefix to a time",
				details: "Without ETAG and -at, the key gets the version before its present one. For a prefix, it says what will change, and asks first. " +
					"What is replaced is kept, so a restore can be undone. It names each key that it must leave alone, and then exits with 1. " +
					"It also fails if the time lies further back than -keep reaches.",
				flags: []config.Flag{
					prefix, all,
					{Name: "at", Placeholder: "TIME", Description: "so long ago, such as 20m, or a time such as 2026-12-24T18:00:00Z; one without a zone is local"},
					{Name: "delete-newer", Description: "with -at: also delete the keys that were created later; they stay as versions"},
					noQuestion,
				},
			},
			{
				name: "recover", args: "BACKUP", run: recoverCluster, example: "recover estorajed-20270104T030512Z.tar.gz",
				summary: "load a backup and its policy into a new, empty cluster",
				details: "It takes a token made with -admin, or sudo on a node. Other clients get 503 until the load is complete. Until then, it may be repeated. " +
					"It fails if the cluster has keys that the backup lacks, and deletes none.",
				flags: []config.Flag{
					{Name: "policy", Placeholder: "FILE", DefaultHelp: "NAME.policy.yaml beside the backup", Description: "the saved tokens and rules; none keeps those of the new cluster"},
					{Name: "overwrite", Description: "replace the keys that an earlier attempt has loaded from another backup"},
					{Name: "incomplete", Description: "let clients in even if keys are missing"},
				},
			},
			{
				name: "destroy", args: "[KEY] [ETAG]", run: destroy, example: "destroy config/password 1a2b-1",
				summary: "remove one version for good, or all earlier ones of a prefix",
				details: "It takes a token made with -admin; without tokens, run it on a node's machine. It asks first, and works on a full disk. " +
					"ETAG may be that of the key's present value. With a prefix, present values stay.",
				flags: []config.Flag{prefix, all, {Name: "markers", Description: "before a downgrade: remove the markers of destroyed versions, and no version"}, noQuestion},
			},
		})},
		{"Set up a cluster", setupCommands()},
		{"Tokens and rules", accessCommands()},
		{"Change the cluster", withTarget(adminFlags(), []command{
			{
				name: "plan", args: "CHANGE NODE [NUMBER]", choices: []string{"stop", "drain", "undrain", "remove", "weight"},
				run: plan, example: "plan stop node_2 -wait",
				summary: "say whether a node may be stopped now, or what a change would move",
				details: "CHANGE is stop, drain, undrain, remove or weight. 'plan stop' answers with exit code 0 or 1, and says why. " +
					"The others show what would move and how long it would take. Nothing is changed.",
				flags: []config.Flag{{Name: "wait", Description: "with stop: wait until the answer is yes"}},
			},
			{
				name: "drain", args: "NODE", run: change, example: "drain node_3",
				summary: "move a node's partitions to other nodes; no requests fail",
				details: "The command returns at once; 'estorajed status' shows the progress.",
			},
			{
				name: "undrain", args: "NODE", run: change, example: "undrain node_3",
				summary: "give a drained node its share of the partitions back",
			},
			{
				name: "remove", args: "NODE", run: change, example: "remove node_3",
				summary: "drain a node, then remove it from the cluster; it may be dead",
			},
			{
				name: "weight", args: "NODE NUMBER", run: change, example: "weight node_3 2",
				summary: "change a node's share of the partitions; 0 returns to its -weight flag",
			},
			{name: "pause", run: change, example: "pause", summary: "start no new partition moves"},
			{name: "cancel", run: change, example: "cancel", summary: "pause, and also roll back the moves in progress"},
			{name: "resume", run: change, example: "resume", summary: "continue moving partitions after pause or cancel"},
			{
				name: "forget", args: "NODE...", run: forget, example: "forget node_2 node_3",
				summary: "go on without nodes whose disks are lost, and say which keys are lost",
				flags:   []config.Flag{yes},
			},
		})},
		{"Work on local files", []command{
			{
				name: "check-config", run: checkConfig, example: "check-config -config node.yaml",
				summary: "check the settings, and print each with its source",
				details: "It takes all flags of a node. If no setting is given at all, it checks " + config.InstalledFile + ", if that exists.",
				target:  settingFlags(config.FileFlag), installed: settingNames(),
			},
			{
				name: "certs", args: "[NAME=HOST...]", run: certs, example: "certs node_1=h1 node_2=h2 node_3=h3",
				summary: "make a CA and a certificate for each node, for TLS",
				details: "Run it again to renew certificates, or to add a node. Without arguments, it takes the nodes of -initialCluster.",
				flags: []config.Flag{
					{Name: "client", Description: "make certificates for clients; the arguments are their names"},
					{Name: "ca", Description: "make only a CA, to replace that of nodes which sign their own certificates"},
				},
				target: append(settingFlags("initialCluster"),
					config.Flag{Name: "certs", Placeholder: "FOLDER", Default: defaultCertsFolder, Description: "where the CA and the certificates are written"}),
			},
			{
				name: "rescue", args: "[NODE...]", run: rescue, example: "rescue node_2 node_3",
				summary: "like forget, but for when etcd is damaged or has lost its majority",
				details: "Name the nodes whose disks are lost. Run it on a surviving node, which must be stopped: with sudo, or with that node's settings. Without names, it only rebuilds etcd.",
				flags:   []config.Flag{{Name: "rejoin", Description: "instead, put this node's etcd files aside, so that it uses the etcd of the others"}, yes},
				target:  settingFlags(config.FileFlag, "dataPath"), installed: []string{"dataPath"},
			},
		}},
		{"Other commands", []command{
			{
				name: "lock", args: "KEY COMMAND [ARG...]", run: lock, example: "lock locks/deploy ./deploy.sh",
				summary: "wait for a lock, and run a command while holding it",
				details: "Flags stand before KEY. The command gets the input, the terminal, the signals and FENCING_TOKEN, and its exit code is passed on. " +
					"If the lease cannot be renewed, the command and all its children are ended before it runs out, and the exit code is 1.",
				flags: []config.Flag{
					{Name: "ttl", Placeholder: "TIME", Default: defaultLease, Description: "the lease: how long the lock outlasts a holder that has died"},
					{Name: "wait", Placeholder: "TIME", DefaultHelp: "no limit", Description: "exit with 1 if the lock is not free by then; 0 tries once"},
					{Name: "conflict-exit-code", Placeholder: "CODE", Default: "1", Description: "the exit code if another still holds the lock after -wait, as with flock -E"},
				},
				target: nodeFlags(), installed: addressSettings,
			},
			{
				name: "load", run: load, example: "load -url http://127.0.0.1:8080",
				summary: "read, write and delete keys with the prefix load/, until Ctrl-C",
				details: "It makes traffic for watching dashboards and traces, at a node or a balancer. It is not a benchmark.",
				target:  nodeFlags(),
			},
			{name: "help", args: "[COMMAND]", run: help, example: "help drain", summary: "show a command's flags and an example; 'help flags' shows those of a node", noSettings: true},
			{name: "version", run: version, example: "version", summary: "print the version", noSettings: true},
		}},
	}
}

// withTarget completes the rows of commands that ask a node. By default they ask the node that the package installed.
func withTarget(flags []config.Flag, rows []command) []command {
	for i := range rows {
		rows[i].target, rows[i].installed = flags, addressSettings
	}
	return rows
}

// settingFlags returns the named rows of the table of settings.
func settingFlags(names ...string) []config.Flag {
	return slices.DeleteFunc(config.AllFlags(), func(f config.Flag) bool { return !slices.Contains(names, f.Name) })
}

func settingNames() (names []string) {
	for _, f := range config.AllFlags() {
		names = append(names, f.Name)
	}
	return names
}
