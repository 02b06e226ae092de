#!/bin/sh
# licenses.sh OS ARCH prints the licenses of Go and of all dependencies. Most of them must be distributed with the program.
set -eu
cd "$(dirname "$0")/.."

modules=$(GOOS=$1 GOARCH=$2 go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Version}} {{.Dir}}{{end}}{{end}}' ./cmd/estorajed | sort -u)
echo "Go $(go env GOVERSION GOROOT | xargs)
$modules" | while read -r module release folder; do
	printf '==== %s %s\n\n' "$module" "$release"
	cat "$folder"/LICEN[CS]E* "$folder"/NOTICE* 2>/dev/null || true # some modules have no NOTICE file
	echo
done
