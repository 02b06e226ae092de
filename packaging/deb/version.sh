#!/bin/sh
# version.sh VERSION TIME prints a Debian package version. VERSION is the release and the commit, and TIME is the commit
# time. So Debian sorts packages by release, and then by time. The releases before 0.4 have the number 0 there.
#
#   0.4+9e826c7        0.4+20261218155338.9e826c7-1
#   0.4+9e826c7-dirty  0.4+20261218155338.9e826c7.dirty-1
#   1.0-rc1+9e826c7    1.0~rc1+20261218155338.9e826c7-1
set -eu

echo "$1" | sed -E "s/\+/+$2./; s/-dirty\$/.dirty/; s/^v//; s/-/~/; s/\$/-1/"
