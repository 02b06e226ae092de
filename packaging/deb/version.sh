#!/bin/sh
# version.sh VERSION TIME prints a Debian package version. VERSION is the output of 'git describe', and TIME is the
# commit time. Debian sorts the resulting versions from oldest to newest. Examples:
#
#   v1.2.0-rc1          1.2.0~rc1-1
#   v1.2.0              1.2.0-1
#   v1.2.0-14-g9e826c7  1.2.0+20261218155338.9e826c7-1
#   9e826c7             0+20261218155338.9e826c7-1        (no tag yet)
set -eu

echo "$1" | sed -E "
	s/^([0-9a-f]+)(-dirty)?\$/0+$2.\1\2/
	s/-[0-9]+-g([0-9a-f]+)/+$2.\1/
	s/^([^+]*)-dirty\$/\1+$2-dirty/
	s/-dirty\$/.dirty/
	s/^v//
	s/-/~/
	s/\$/-1/"
