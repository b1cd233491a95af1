#!/bin/sh
# Prints the version of this checkout. internal/release/VERSION names the upcoming or the most
# recent release.
#
#   1.0.0                                 the tagged commit, v1.0.0 (v1.0.0-rc1 for 1.0.0~rc1)
#   1.0.0~dev20261221.210500.0123abc      an earlier commit; sorts before 1.0.0~rc1 in dpkg and rpm
#   1.0.0+20261221.210500.0123abc         a later commit; sorts between 1.0.0 and 1.0.1
#   … .dirty                              with uncommitted changes
set -eu
export LC_ALL=C
cd "$(dirname "$0")/.."
version=$(cat internal/release/VERSION)
if ! commit=$(TZ=UTC git log -1 --abbrev=7 --date=format-local:%Y%m%d.%H%M%S --format=%cd.%h 2>/dev/null); then
	echo "$version~dev" # not a git checkout
	exit
fi
dirty=
git diff --quiet HEAD || dirty=.dirty
tag=v$(echo "$version" | tr '~' -)
if [ "$(git rev-parse -q --verify "$tag^{commit}")" = "$(git rev-parse HEAD)" ]; then
	echo "$version${dirty:++$commit$dirty}"
elif git merge-base --is-ancestor "$tag" HEAD 2>/dev/null; then
	echo "$version+$commit$dirty"
else
	echo "$version~dev$commit$dirty"
fi
