# Configuration of estorajed, see estorajed(8). Commented-out settings show their defaults; remove the '#' to set one.
#
# 'sudo estorajed init' and 'join' fill this file in. To do that by hand, set 'name', 'host' and 'initialCluster', keep
# the rest the same on all machines, and run on each:
#     systemctl enable --now --no-block estorajed
# 'systemctl reload estorajed' applies the settings that can change at run time, such as the log level.
# All other settings need 'systemctl restart estorajed'.

## This node

# node name, unique in the cluster (default: the name stored in the data directory, else the host name)
#name: ""

# data directory: everything this node keeps (default: data)
# The service may write only to this folder. To use another folder, make the user estorajed its owner,
# and add these lines with 'systemctl edit estorajed':
#     [Service]
#     ReadWritePaths=/srv/estorajed
dataPath: /var/lib/estorajed

## Network

# address or name that peers use to reach this node (default: this node's host in -initialCluster, else 127.0.0.1)
#host: 127.0.0.1

# API port (default: 8000)
#port: 8000

# address to listen on, for all listeners; * is all interfaces (default: -host if it is an IP address, else all interfaces)
#bind: ""

# folder with ca.crt, tls.crt and tls.key for TLS, from 'estorajed certs'; changed files are reloaded (default: none: plain text)
#certs: ""

# with -certs: required, optional (plain text is accepted, too) or mutual (API clients need a certificate) (default: required)
#tls: "required"

# on shutdown, how long /_ready returns 503 before the listener closes (default: 3s)
#drain-delay: 3s

# disconnect a client that transfers no data for this long; there is no minimum speed (default: 10m)
#stall-timeout: 10m

## Access

# file of hashed client tokens, written by 'estorajed token'; reloaded when it changes (default: none; then clients need no token, unless the cluster holds its tokens)
#token-file: ""

# let no client in while the node has neither a policy nor a token file, as after a lost disk (default: false; true with the settings that init and join write)
#require-tokens: false

# /metrics needs no token (default: false)
#open-metrics: false

# web pages of this origin, such as https://app.example.com, may use the API; for several origins, repeat the flag or separate them with spaces (default: none)
#allow-origin: ""

# a further name of this node: for the certificate that it signs itself, and for browsers on loopback without tokens; may be repeated (default: only localhost, -host and IP addresses)
#allow-host: ""

# under this further name, such as docs.example.com, the node serves only public keys, and their pages may use fonts and scripts (default: none)
#site-host: ""

## Store

# maximum size of a value, up to 1GiB; larger request bodies get 413 (default: 64MiB)
#max-value-size: 64MiB

# memory for caching values of up to 64KiB; the process needs up to three times this, beside its other memory (default: an eighth of the memory, at most 256MiB)
#cache-size: ""

# partitions of the hash space, a power of two; fixed when the cluster is created (default: 1024)
#partitions: 1024

# every file is read and verified once per period (default: 7d)
#scrub-period: 7d

# bytes a second that repairs and moves may bring to this node; a key counts as at least 4KiB (default: no limit)
#repair-rate: ""

## Rules for prefixes

# TTL of keys written without ?ttl, as PREFIX=TIME or PREFIX=TIME,renew, such as cache/=30d; for several prefixes, repeat the flag or separate the rules with spaces (default: none, so only keys written with ?ttl expire)
#expire: ""

# disk space for one copy of a prefix's keys, as PREFIX=SIZE, which refuses further writes, or PREFIX=SIZE,evict, which evicts the least recently used; may be repeated (default: none)
#quota: ""

# how long a value stays as a version after a write or delete has replaced it, as PREFIX=TIME, such as terraform/=90d; may be repeated (default: none)
#keep: ""

# log each write, delete, expiry, lock and unlock of the keys with this prefix, with the token's name; may be repeated (default: none)
#audit: ""

# everybody may read and list the keys with this prefix, without a token; may be repeated (default: none)
#public: ""

## Logs and traces

# trace, debug, info, warn, error or off (default: info)
#log-level: "info"

# text or json (default: text)
#log-format: "text"

# the same as -log-level debug (default: false)
#debug: false

# fraction of requests traced if the caller made no sampling decision, 0 to 1 (default: 0.01)
#trace-sample: 0.01

# where traces go: OTLP over gRPC if the port is 4317, else over HTTP; standard OTEL_* variables work too (default: none)
#otlp-endpoint: ""

## Cluster

# name=http://host:2380,... as in etcd; https:// enables TLS between nodes and needs -certs (default: this node alone)
#initialCluster: ""

# file from 'estorajed secret'; it turns on TLS and tokens, and an empty node forms or joins its cluster by itself (default: none)
#secret: ""

# with -secret: a cluster that forms answers 503 until 'estorajed recover' has loaded a backup; safe to leave set afterwards (default: false)
#await-restore: false

# join the running cluster in -initialCluster and adopt its fixed settings; safe to leave set afterwards (default: false)
#add: false

# port that other nodes connect to (default: 9000)
#peer-port: 9000

# port for commands like drain, on 127.0.0.1 (or on -host if that is a loopback address); if the port is taken, the node still serves keys (default: 8999)
#admin-port: 8999

# port of the embedded etcd for its clients (default: 2379)
#etcd-client-port: 2379

# port of the embedded etcd for its peers (default: 2380)
#etcd-peer-port: 2380

# copies of each key; fewer while there are fewer nodes; fixed when the cluster is created (default: 3)
#replicas: 3

# maximum number of nodes that run etcd; fixed when the cluster is created (default: 5)
#max-voters: 5

# the node's failure domain: copies of a key go to different zones (default: none)
#zone: ""

# the node's share of the keys, relative to the other nodes' weights (default: 1)
#weight: 1

# how long a node may be down before its partitions are copied elsewhere, if enough nodes remain; 0 means never (default: 15m)
#replace-after: 15m

# move the node's partitions to other nodes before it stops; it gets its share back when it restarts (default: false)
#drain-on-stop: false
