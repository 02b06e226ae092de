#compdef estorajed
# Completion of estorajed for zsh. Written by 'make rewrite'.

local -a commands flags
commands=(
	'health:check whether a node is ready; exit code 0 or 1'
	'status:show the verdict, nodes, load, disks, repairs and etcd'
	'explain:show the replicas of a key and the state of each copy'
	'ls:list keys, like the files of a folder'
	'du:show the keys and bytes of each folder, and their total'
	'watch:print the keys with a prefix, and then each change, until Ctrl-C'
	'export:write a backup while the cluster serves: a tar file, or a folder'
	'import:store the keys of a backup, or the files of any folder or archive'
	'verify:compare the cluster with a backup; exit code 0 or 1'
	'delete:delete all keys with a prefix; says how many, and asks first'
	'expire:give existing keys the deadline of today'\''s -expire rule; asks first'
	'versions:list the versions that -keep has kept, and who wrote them'
	'restore:put back a key'\''s earlier version, or return a prefix to a time'
	'destroy:remove one version for good, or all earlier ones of a prefix'
	'plan:say whether a node may be stopped now, or what a change would move'
	'drain:move a node'\''s partitions to other nodes; no requests fail'
	'undrain:give a drained node its share of the partitions back'
	'remove:drain a node, then remove it from the cluster; it may be dead'
	'weight:change a node'\''s share of the partitions; 0 returns to its -weight flag'
	'pause:start no new partition moves'
	'cancel:pause, and also roll back the moves in progress'
	'resume:continue moving partitions after pause or cancel'
	'forget:go on without nodes whose disks are lost, and say which keys are lost'
	'check-config:check the settings, and print each with its source'
	'certs:make a CA and a certificate for each node, for TLS'
	'token:make a token for a client, print it, and add its hash to -token-file'
	'rescue:like forget, but for when etcd has permanently lost its majority'
	'lock:wait for a lock, and run a command while holding it'
	'load:read, write and delete keys with the prefix load/, until Ctrl-C'
	'help:show this help, or a command'\''s flags and an example'
	'version:print the version'
)
flags=(
	'(- *)'{-,--}{help,version}
	'(-name --name)'{-,--}name'=[node name, unique in the cluster (default\: the name stored in the data directory, else the host name)]:NAME: '
	'(-dataPath --dataPath)'{-,--}dataPath'=[data directory\: everything this node keeps (default\: data)]:FOLDER:_files -/'
	'(-config --config)'{-,--}config'=[YAML file of settings; its keys are flag names, and unknown keys are an error (default\: none)]:FILE:_files'
	'(-host --host)'{-,--}host'=[address or name that peers use to reach this node (default\: 127.0.0.1)]:HOST: '
	'(-port --port)'{-,--}port'=[API port (default\: 8000)]:PORT: '
	'(-bind --bind)'{-,--}bind'=[address to listen on, for all listeners; * is all interfaces (default\: -host if it is an IP address, else all interfaces)]:HOST: '
	'(-certs --certs)'{-,--}certs'=[folder with ca.crt, tls.crt and tls.key for TLS, from '\''estorajed certs'\''; changed files are reloaded (default\: none\: plain text)]:FOLDER:_files -/'
	'(-tls --tls)'{-,--}tls'=[with -certs\: required, optional (plain text is accepted, too) or mutual (API clients need a certificate) (default\: required)]:MODE:(required optional mutual)'
	'(-drain-delay --drain-delay)'{-,--}drain-delay'=[on shutdown, how long /_ready returns 503 before the listener closes (default\: 3s)]:TIME: '
	'(-stall-timeout --stall-timeout)'{-,--}stall-timeout'=[disconnect a client that transfers no data for this long; there is no minimum speed (default\: 10m)]:TIME: '
	'(-token-file --token-file)'{-,--}token-file'=[file of hashed client tokens, written by '\''estorajed token'\''; reloaded when it changes (default\: none, so clients need no token)]:FILE:_files'
	'(-open-metrics --open-metrics)'{-,--}open-metrics'=-[/metrics needs no token (default\: false)]::VALUE:(true false)'
	'(-allow-origin --allow-origin)'{-,--}allow-origin'=[web pages of this origin, such as https\://app.example.com, may use the API; for several origins, repeat the flag or separate them with spaces (default\: none)]:ORIGIN: '
	'(-allow-host --allow-host)'{-,--}allow-host'=[a further host name under which browsers may reach a node on loopback that has no tokens; may be repeated (default\: only localhost, -host and IP addresses)]:NAME: '
	'(-max-value-size --max-value-size)'{-,--}max-value-size'=[maximum size of a value, up to 1GiB; larger request bodies get 413 (default\: 64MiB)]:SIZE: '
	'(-partitions --partitions)'{-,--}partitions'=[partitions of the hash space, a power of two; fixed when the cluster is created (default\: 1024)]:N: '
	'(-scrub-period --scrub-period)'{-,--}scrub-period'=[every file is read and verified once per period (default\: 7d)]:TIME: '
	'(-repair-rate --repair-rate)'{-,--}repair-rate'=[bytes a second that repairs and moves may bring to this node; a key counts as at least 4KiB (default\: no limit)]:SIZE: '
	'(-expire --expire)'{-,--}expire'=[lifetime of keys written without ?ttl, as PREFIX=TIME or PREFIX=TIME,renew, such as cache/=30d; for several prefixes, repeat the flag or separate the rules with spaces (default\: none, so only keys written with ?ttl expire)]:RULE: '
	'(-quota --quota)'{-,--}quota'=[room for one copy of a prefix'\''s keys, as PREFIX=SIZE, which refuses further writes, or PREFIX=SIZE,evict, which ends the least recently used; may be repeated (default\: none)]:RULE: '
	'(-keep --keep)'{-,--}keep'=[how long a value stays as a version after a write or delete has replaced it, as PREFIX=TIME, such as terraform/=90d; may be repeated (default\: none)]:RULE: '
	'(-audit --audit)'{-,--}audit'=[log each write, delete, lock and unlock of the keys with this prefix, with the token'\''s name; may be repeated (default\: none)]:PREFIX: '
	'(-public --public)'{-,--}public'=[everybody may read and list the keys with this prefix, without a token; may be repeated (default\: none)]:PREFIX: '
	'(-log-level --log-level)'{-,--}log-level'=[trace, debug, info, warn, error or off (default\: info)]:LEVEL:(trace debug info warn error off)'
	'(-log-format --log-format)'{-,--}log-format'=[text or json (default\: text)]:FORMAT:(text json)'
	'(-debug --debug)'{-,--}debug'=-[the same as -log-level debug (default\: false)]::VALUE:(true false)'
	'(-trace-sample --trace-sample)'{-,--}trace-sample'=[fraction of requests traced if the caller made no sampling decision, 0 to 1 (default\: 0.01)]:SHARE: '
	'(-otlp-endpoint --otlp-endpoint)'{-,--}otlp-endpoint'=[where traces go\: OTLP over gRPC if the port is 4317, else over HTTP; standard OTEL_* variables work too (default\: none)]:URL: '
	'(-initialCluster --initialCluster)'{-,--}initialCluster'=[name=http\://host\:2380,... as in etcd; https\:// enables TLS between nodes and needs -certs (default\: this node alone)]:LIST: '
	'(-add --add)'{-,--}add'=-[join the running cluster in -initialCluster and adopt its fixed settings; safe to leave set afterwards (default\: false)]::VALUE:(true false)'
	'(-peer-port --peer-port)'{-,--}peer-port'=[port that other nodes connect to (default\: 9000)]:PORT: '
	'(-admin-port --admin-port)'{-,--}admin-port'=[port for commands like drain, on 127.0.0.1 (or on -host if that is a loopback address); if the port is taken, the node still serves keys (default\: 8999)]:PORT: '
	'(-etcd-client-port --etcd-client-port)'{-,--}etcd-client-port'=[port of the embedded etcd for its clients (default\: 2379)]:PORT: '
	'(-etcd-peer-port --etcd-peer-port)'{-,--}etcd-peer-port'=[port of the embedded etcd for its peers (default\: 2380)]:PORT: '
	'(-replicas --replicas)'{-,--}replicas'=[copies of each key; fewer while there are fewer nodes; fixed when the cluster is created (default\: 3)]:N: '
	'(-max-voters --max-voters)'{-,--}max-voters'=[maximum number of nodes that run etcd; fixed when the cluster is created (default\: 5)]:N: '
	'(-zone --zone)'{-,--}zone'=[the node'\''s failure domain\: copies of a key go to different zones (default\: none)]:NAME: '
	'(-weight --weight)'{-,--}weight'=[the node'\''s share of the keys, relative to the other nodes'\'' weights (default\: 1)]:NUMBER: '
	'(-replace-after --replace-after)'{-,--}replace-after'=[how long a node may be down before its partitions are copied elsewhere, if enough nodes remain; 0 means never (default\: 15m)]:TIME: '
	'(-drain-on-stop --drain-on-stop)'{-,--}drain-on-stop'=-[move the node'\''s partitions to other nodes before it stops; it gets its share back when it restarts (default\: false)]::VALUE:(true false)'
)
if [[ $words[2] != -* ]]; then
	if ((CURRENT == 2)); then
		_describe command commands
		return
	fi
	shift words
	((CURRENT--))
fi
case $words[1] in
health) flags+=('(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
status) flags+=('(-watch --watch)'{-,--}watch'[repeat every two seconds, until Ctrl-C]' '(-json --json)'{-,--}json'[print JSON]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
explain) flags+=('(-json --json)'{-,--}json'[print JSON]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
ls) flags+=('(-l --l)'{-,--}l'[also show size, time, deadline and type]' '(-r --r)'{-,--}r'[show all keys, instead of folding them at the next slash]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
du) flags+=('(-bytes --bytes)'{-,--}bytes'[print sizes as exact numbers of bytes]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
watch) flags+=('(-json --json)'{-,--}json'[print a line of JSON for each event, with ETag, size and type]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
export) flags+=('(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this; may be repeated]:PREFIX: ' '(-key --key)'{-,--}key'=[only exactly this key; may be repeated, and combined with -prefix]:KEY: ' '(-except --except)'{-,--}except'=[leave out the keys that begin with this; may be repeated]:PREFIX: ' '(-to --to)'{-,--}to'=[write a file for each key into this new or empty folder]:FOLDER:_files -/' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
import) flags+=('(-overwrite --overwrite)'{-,--}overwrite'[replace the keys that exist, and print each]' '(-dry-run --dry-run)'{-,--}dry-run'[store nothing; print each key whose value differs, and what would become of it]' '(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this; may be repeated]:PREFIX: ' '(-key --key)'{-,--}key'=[only exactly this key; may be repeated, and combined with -prefix]:KEY: ' '(-except --except)'{-,--}except'=[leave out the keys that begin with this; may be repeated]:PREFIX: ' '(-into --into)'{-,--}into'=[put this in front of each name in the backup, such as photos/]:PREFIX: ' '(-edited --edited)'{-,--}edited'[accept files that were changed or removed since '\''export -to'\'' wrote the folder]' '(-links --links)'{-,--}links'=[follow or skip symbolic links; by default, each is a problem]:HOW: ' '(-expired --expired)'{-,--}expired'[also take the keys whose deadline has passed; today'\''s -expire rules apply to them]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '1: :_files') ;;
verify) flags+=('(-offline --offline)'{-,--}offline'[ask no cluster; only check that the backup is complete and intact]' '(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this; may be repeated]:PREFIX: ' '(-key --key)'{-,--}key'=[only exactly this key; may be repeated, and combined with -prefix]:KEY: ' '(-except --except)'{-,--}except'=[leave out the keys that begin with this; may be repeated]:PREFIX: ' '(-into --into)'{-,--}into'=[put this in front of each name in the backup, such as photos/]:PREFIX: ' '(-edited --edited)'{-,--}edited'[accept files that were changed or removed since '\''export -to'\'' wrote the folder]' '(-links --links)'{-,--}links'=[follow or skip symbolic links; by default, each is a problem]:HOW: ' '(-expired --expired)'{-,--}expired'[also take the keys whose deadline has passed; today'\''s -expire rules apply to them]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '1: :_files') ;;
delete) flags+=('(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this]:PREFIX: ' '(-all --all)'{-,--}all'[instead of -prefix\: every key of the cluster]' '(-yes --yes)'{-,--}yes'[do not ask; a script needs this]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
expire) flags+=('(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this]:PREFIX: ' '(-all --all)'{-,--}all'[instead of -prefix\: every key of the cluster]' '(-own-ttl --own-ttl)'{-,--}own-ttl'[also change keys with their own ttl, even leases]' '(-yes --yes)'{-,--}yes'[do not ask; a script needs this]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
versions) flags+=('(-prefix --prefix)'{-,--}prefix'=[instead of KEY\: the earlier versions of these keys, also of deleted ones]:PREFIX: ' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
restore) flags+=('(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this]:PREFIX: ' '(-all --all)'{-,--}all'[instead of -prefix\: every key of the cluster]' '(-at --at)'{-,--}at'=[so long ago, such as 20m, or a time such as 2026-12-24T18\:00\:00Z]:TIME: ' '(-yes --yes)'{-,--}yes'[do not ask; a script needs this]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
destroy) flags+=('(-prefix --prefix)'{-,--}prefix'=[only the keys that begin with this]:PREFIX: ' '(-all --all)'{-,--}all'[instead of -prefix\: every key of the cluster]' '(-yes --yes)'{-,--}yes'[do not ask; a script needs this]' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
plan) flags+=('(-wait --wait)'{-,--}wait'[with stop\: wait until the answer is yes]' '(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '1: :(stop drain undrain remove weight)' '*: : ') ;;
drain) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
undrain) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
remove) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
weight) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
pause) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
cancel) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
resume) flags+=('(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
forget) flags+=('(-yes --yes)'{-,--}yes'[do it; without this flag the command only says what would be lost]' '(-url --url)'{-,--}url'=[the node to ask, on any machine; this takes a token made with -admin (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
certs) flags+=('(-client --client)'{-,--}client'[make certificates for clients; the arguments are their names]' '*: : ') ;;
token) flags+=('(-read --read)'{-,--}read'=[may read the keys with this prefix; -read= is all keys; may be repeated]:PREFIX: ' '(-write --write)'{-,--}write'=[may write and delete the keys with this prefix; -write= is all keys; may be repeated]:PREFIX: ' '(-metrics --metrics)'{-,--}metrics'[may read /metrics]' '(-admin --admin)'{-,--}admin'[may change the cluster, and read /metrics]' '*: : ') ;;
rescue) flags+=('(-yes --yes)'{-,--}yes'[do it; without this flag the command only says what would be lost]' '*: : ') ;;
lock) flags+=('(-ttl --ttl)'{-,--}ttl'=[the lease\: how long the lock outlasts a holder that has died (default\: 30s)]:TIME: ' '(-wait --wait)'{-,--}wait'=[exit with 1 if the lock is not free by then; 0 tries once (default\: no limit)]:TIME: ' '(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files' '*: : ') ;;
load) flags+=('(-url --url)'{-,--}url'=[the node to ask, such as https\://h1\:8000 (default\: $ESTORAJED_URL)]:URL: ' '(-cacert --cacert)'{-,--}cacert'=[the CA that signed the node'\''s certificate (default\: $ESTORAJED_CACERT, else the system'\''s CAs)]:FILE:_files') ;;
help) flags+=('1: :(health status explain ls du watch export import verify delete expire versions restore destroy plan drain undrain remove weight pause cancel resume forget check-config certs token rescue lock load help version)' '*: : ') ;;
esac
_arguments $flags
