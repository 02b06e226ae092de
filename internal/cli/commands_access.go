package cli

import (
	"slices"

	"github.com/estorajed/estorajed/internal/node/config"
)

// accessCommands returns the rows of the commands for tokens and rules.
func accessCommands() []command {
	const needsAdmin = "It takes a token made with -admin, or sudo on a node. "
	yes := config.Flag{Name: "yes", Description: "do not ask; a script needs this"}
	dryRun := config.Flag{Name: "dry-run", Description: "show what would change, and change nothing"}
	return withTarget(nodeFlags(), []command{
		{
			name: "token", args: "NAME", run: withOutput(0o600, makeToken), example: tokenExample + " -ttl 90d",
			summary: "make a token for a client, and print it",
			details: needsAdmin + "If the nodes have token files of their own, it adds the token's hash to such a file instead.",
			flags: []config.Flag{
				{Name: "read", Placeholder: "PREFIX", Description: "may read the keys with this prefix; -read= is all keys; may be repeated"},
				{Name: "write", Placeholder: "PREFIX", Description: "may write and delete the keys with this prefix; -write= is all keys; may be repeated"},
				{Name: "metrics", Description: "may read /metrics"},
				{Name: "admin", Description: "may change the cluster and its tokens, and read /metrics"},
				{Name: "like", Placeholder: "NAME", Description: "may do what that token may; this makes its successor"},
				{Name: "ttl", Placeholder: "TIME", DefaultHelp: "no expiry", Description: "how long the token works, such as 90d"},
				{Name: "export", Description: "print a shell line that also has the cluster's addresses and CA"},
				{Name: "token-file", Placeholder: "FILE", Description: "add the token to this file, not to a cluster"},
				toFile,
			},
		},
		{name: "tokens", run: listTokens, example: "tokens", summary: "list the tokens, with their expiry dates, last use and grants"},
		{
			name: "revoke", args: "NAME...", run: revoke, example: "revoke shop",
			summary: "revoke tokens at once, and close their open streams",
			details: needsAdmin + "It names the nodes that it could not reach.",
		},
		{
			name: "rule", run: rule, example: ruleExample, noSettings: true, // it reads them itself
			summary: "set or remove the rules of a prefix",
			details: needsAdmin + "Other rules stay as they are. It asks first if keys would be deleted sooner, or become public.",
			flags: slices.Concat(settingFlags(config.RuleFlags...), []config.Flag{
				{Name: "drop", Placeholder: "PREFIX", Description: "remove the rules of this prefix, or one of them, as in -drop public=docs/"}, dryRun, yes,
			}),
		},
		{name: "rules", run: listRules, example: "rules", summary: "list the rules of each prefix, and what its keys use"},
		{
			name: "policy", args: "[ACTION] [FILE]", choices: []string{"apply", "adopt", "drop", "token-file"},
			run: withOutput(0o600, policyCommand), example: "policy apply policy.yaml -dry-run",
			summary: "print all tokens and rules as YAML, or apply such a file",
			details: needsAdmin + "'apply FILE' shows the differences, and asks first. 'adopt' moves the nodes' token files and rules into the cluster. " +
				"'drop' returns to them, and 'token-file' prints the file that each node needs for that.",
			flags: []config.Flag{dryRun, {Name: "revive", Description: "with apply: also bring back tokens that were revoked"}, yes, toFile},
		},
	})
}

// setupCommands returns the rows of the commands that make and grow a cluster.
func setupCommands() []command {
	const where = "With sudo on a machine with the package, it writes the settings and enables the service. With -dataPath, the node runs in the foreground. " +
		"It takes a node's other flags too, and stores them. It never overwrites keys, and may be repeated, also with corrected flags."
	machine := func(host string) []config.Flag {
		return []config.Flag{
			{Name: "name", Placeholder: "NAME", DefaultHelp: "the host name", Description: "the node's name, unique in the cluster"},
			{Name: "host", Placeholder: "HOST", DefaultHelp: host, Description: "the address or name by which others reach this node"},
			{Name: "dataPath", Placeholder: "FOLDER", Description: "for a trial without root: the folder for this node's keys and settings"},
		}
	}
	return []command{
		{
			name: "init", run: initCluster, example: "init -host 10.0.0.1", target: machine("this machine's only private address"), installed: []string{"dataPath"},
			summary: "make this machine the first node of a cluster with TLS and tokens",
			details: "It prints the admin token, and the lines with which other machines join. With -secret and -initialCluster, run it on each machine instead. " + where,
		},
		{
			name: "join", args: "ADDRESS INVITATION", run: join, example: "join 10.0.0.1:8000 9c41...e07b", target: machine("the address that reaches the cluster"), installed: []string{"dataPath"},
			summary: "make this machine a node, by a line that init or invite has printed",
			details: "It returns when the node has its share of the keys. " + where,
		},
		{
			name: "invite", args: "[NAME]", run: printInvitation, example: "invite h3", target: nodeFlags(), installed: addressSettings,
			summary: "print the line with which one machine joins, or replaces a dead node",
			details: "Run it with sudo on a node. With the NAME of a node that is lost, the new machine takes its place.",
		},
		{
			name: "secret", args: "FILE", run: writeSecret, example: "secret cluster.secret",
			flags:  []config.Flag{{Name: "new", Description: "make a new CA, even on the machine of a node"}},
			target: settingFlags("initialCluster", "port"), installed: []string{"dataPath"},
			summary: "write the file with which nodes form a secure cluster by themselves",
			details: "The file has a CA and a first admin token; each node gets it with -secret. The command prints the line with export, also for a file that exists. " +
				"With sudo on a node, it saves the CA of that node's cluster.",
		},
		{
			name: "print", args: "WHAT", choices: []string{"ca", "caddy", "nginx", "haproxy", "prometheus"}, run: withOutput(0o644, printSettings), example: "print caddy -to /etc/caddy/Caddyfile",
			flags:  []config.Flag{toFile, {Name: "update", Placeholder: "FILE", Description: "change only the nodes in a file that was printed before; its nodes are asked, too"}},
			target: nodeFlags(), installed: addressSettings,
			summary: "print the cluster's CA, or its settings for a balancer or Prometheus",
			details: "WHAT is ca, caddy, nginx, haproxy or prometheus. The settings expect the CA in " + printedCAFile + ", or in the file of -cacert. " +
				"Their first lines say what else they need. Any token will do.",
		},
	}
}
