#!/bin/sh
# archive.sh OS ARCH VERSION BINARY FOLDER packs the program and its manual as FOLDER/estorajed_VERSION_OS_ARCH.tar.gz.
# 'make dist' calls it. The archive is reproducible: it has the commit's time, and no owner.
set -eu
cd "$(dirname "$0")/.."

name=estorajed_$3_$1_$2
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
top=$stage/$name

install -D "$4" "$top/estorajed"
# The files keep their paths, so that the links of the manual work.
cp -R --parents estorajed.service dashboards/*.md dashboards/grafana/*.json dashboards/prometheus/rules.yml \
	packaging/README.md packaging/docs packaging/Caddyfile packaging/nginx.conf packaging/haproxy.cfg packaging/*.yml "$top"
cp packaging/deb/estorajed.8 packaging/deb/estorajed.yaml packaging/deb/completion.* packaging/deb/copyright "$top"
packaging/licenses.sh "$1" "$2" >"$top/THIRD-PARTY-LICENSES"

tar -cf "$stage/tar" -C "$stage" --sort=name --mtime="@$(git show -s --format=%ct HEAD)" \
	--owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX "$name"
gzip -9n <"$stage/tar" >"$5/$name.tar.gz"
