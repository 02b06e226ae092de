#!/bin/sh
# Implements 'make start' and related targets. Needs Docker, 'docker compose' or 'docker-compose', and curl.
set -eu
cd "$(dirname "$0")/.."

compose() {
	if docker compose version >/dev/null 2>&1; then
		docker compose "$@"
	else
		docker-compose "$@"
	fi
}

# every COMMAND... runs compose for the services of all profiles.
every() { COMPOSE_PROFILES=load,alone,fourth compose "$@"; }

# ask runs curl without a proxy. It sends the token in ESTORAJED_TOKEN, if that is set.
ask() { curl --noproxy '*' --silent --show-error --max-time 30 ${ESTORAJED_TOKEN:+--header "Authorization: Bearer $ESTORAJED_TOKEN"} "$@"; }

fail() {
	echo "$@" >&2
	exit 1
}

# address SERVICE PORT prints a service's published address, or nothing if the service is not running.
address() { every port "$1" "$2" 2>/dev/null || true; }

# store prints the URL for clients: Caddy's URL, or the single node's URL in the profile 'alone'.
store() {
	at=$(address caddy 8000)
	at=${at:-$(address alone 8000)}
	[ -n "$at" ] || fail "The stack is not running: 'make start' starts it."
	echo "http://$at"
}

# states prints a line for each container: its name, whether it runs, and whether it is healthy.
states() {
	docker inspect -f '{{slice .Name 1}} {{.State.Status}} {{if .State.Health}}{{.State.Health.Status}}{{end}}' $(every ps -a -q)
}

# unwell prints the states of unhealthy containers. It ignores stopped and never-started ones, which may belong to
# another profile. A container that crashed is still listed, because its state is 'restarting'.
unwell() { states | grep -vE ' (running (healthy)?|exited .*|created .*)$'; }

# start [PROFILE] starts the stack, waits until it is healthy, and prints its URLs.
start() {
	case ${1:-} in
	alone) other=caddy ;;
	*) other=alone ;;
	esac
	[ -z "$(address $other 8000)" ] || fail "The stack is running with another profile. Run 'make stop' first; the data is kept."

	case ${1:-} in
	"") compose up -d ;;
	load | fourth) compose --profile "$1" up -d ;;
	alone) compose --profile alone up -d alone ;;
	*) fail "There is no profile $1: use load, fourth or alone." ;;
	esac || fail "
Some services did not start. Is a port taken? Choose others: STORE_PORT=8001 make start; likewise GRAFANA_PORT, PROMETHEUS_PORT and JAEGER_PORT."

	printf 'Waiting until all services are healthy'
	tries=120
	while [ -n "$(unwell)" ]; do
		tries=$((tries - 1))
		if [ $tries -eq 0 ]; then
			echo
			unwell | while read -r name state; do
				echo "== $name is $state"
				docker logs --tail 5 "$name" 2>&1
			done
			fail "
Some services are still unhealthy after two minutes. If the logs above call a data directory an older copy, 'make clear' deletes all data so that you can start over."
		fi
		printf .
		sleep 1
	done
	url=$(store)
	cat <<-END

		  $url                  the store: curl -d hello $url/greeting; curl $url/greeting
		  $url/_ui/             the web UI: the cluster and its keys, in a browser
		  http://$(address grafana 3000)                  Grafana: health, balance and latency
		  http://$(address prometheus 9090)/alerts           Prometheus: metrics and alerts
		  http://$(address jaeger 16686)                 Jaeger: what each request did, on which node

		make stop stops all services and keeps the data.
	END
	[ -n "${1:-}" ] || echo "make start profile=load adds traffic for the dashboards to show."
}

stop() {
	every down
	echo "Stopped. The data stays: 'make start' reuses it, 'make clear' removes it."
}

clear() {
	every down -v
	echo "Removed: the containers, and all that the stack's nodes, Prometheus and Grafana had stored."
}

# readable formats JSON, if jq or python3 is installed.
readable() {
	if command -v jq >/dev/null; then
		jq .
	elif command -v python3 >/dev/null; then
		python3 -m json.tool
	else
		cat
	fi
}

# status prints /_cluster_status of the first node that answers. It asks from inside a container, because Caddy blocks
# that endpoint.
status() {
	store >/dev/null
	for node in node1 node2 node3 node4 alone; do
		if answer=$(every exec -T prometheus wget -q -O - ${ESTORAJED_TOKEN:+--header "Authorization: Bearer $ESTORAJED_TOKEN"} "http://$node:8000/_cluster_status" 2>/dev/null); then
			echo "$answer" | readable
			return
		fi
	done
	fail "No node answers: 'docker ps -a' shows their state."
}

# samples N writes N values under random keys, using a single curl process.
samples() {
	case $1 in
	"" | *[!0-9]* | 0) fail "number=$1 is not a number above 0: make add-samples number=100" ;;
	esac
	url=$(store)
	written=$(
		awk -v n="$1" -v url="$url" -v token="${ESTORAJED_TOKEN:-}" -v seed="$(od -An -N4 -tu4 /dev/urandom)" 'BEGIN {
			srand(seed % 2147483647) # mawk treats all larger seeds alike
			for (i = 0; i < n; i++) {
				printf "%surl = \"%s/sample/%08x%08x\"\ndata = \"sample %d\"\n", i ? "next\n" : "", url, rand() * 2^32, rand() * 2^32, i + 1
				if (token) print "header = \"Authorization: Bearer " token "\""
				print "noproxy = \"*\"\nmax-time = 30\noutput = \"/dev/null\"\nwrite-out = \"%{http_code}\\n\""
			}
		}' | curl --silent --config - | grep -c '^20[01]$'
	) || true
	echo "$written of $1 samples written below $url/sample/"
	[ "$written" = "$1" ]
}

# expect WHAT WANTED GOT fails the check named WHAT unless GOT equals WANTED.
expect() {
	[ "$2" = "$3" ] || fail "FAILED: $1 gave '$3', not '$2'."
	echo "ok: $1"
}

acceptance() {
	url=$(store)
	key=$url/acceptance/$(od -An -N8 -tx8 /dev/urandom | tr -d ' ')
	code="-o /dev/null -w %{http_code}"
	expect "a new key is written" 201 "$(ask $code -X PUT -d first "$key")"
	expect "it is read" first "$(ask "$key")"
	expect "it is written again" 200 "$(ask $code -X POST -d second "$key")"
	expect "the new value is read" second "$(ask "$key")"
	expect "it is deleted" 204 "$(ask $code -X DELETE "$key")"
	expect "it is gone" 404 "$(ask $code "$key")"
	echo "ACCEPTED: $url writes, reads and deletes."
}

"$@"
