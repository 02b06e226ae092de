#!/bin/sh
# build.sh ARCH VERSION FOLDER packs bin/deb/estorajed, built for that architecture, as FOLDER/estorajed_*_ARCH.deb.
# 'make deb' calls it.
# The build is reproducible: all timestamps are set to the commit time.
set -eu
cd "$(dirname "$0")/../.."

commit_time() { TZ=UTC git show -s --format=%cd --date="$1" HEAD; }

SOURCE_DATE_EPOCH=$(commit_time format:%s)
version=$(packaging/deb/version.sh "$2" "$(commit_time format-local:%Y%m%d%H%M%S)")
ARCH=$1 UPSTREAM=${version%-*} REVISION=${version##*-}
export SOURCE_DATE_EPOCH ARCH UPSTREAM REVISION

gzip -9n <packaging/deb/estorajed.8 >bin/deb/estorajed.8.gz
gzip -9n >bin/deb/changelog.Debian.gz <<END
estorajed ($version) stable; urgency=medium

  * Built from commit $(git rev-parse HEAD).

 -- estorajed developers <estorajed@users.noreply.github.com>  $(commit_time 'format-local:%a, %d %b %Y %H:%M:%S +0000')
END

packaging/licenses.sh linux "$1" >bin/deb/modules
gzip -9nf bin/deb/modules

bin/nfpm package --config packaging/deb/nfpm.yaml --packager deb --target "$3/estorajed_${version}_$ARCH.deb"
