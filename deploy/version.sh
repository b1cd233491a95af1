#!/bin/sh
# Prints the version of what is built here. internal/util/release/VERSION names the release that is being made, or was made last.
#
#   1.0.0                                 its tag, v1.0.0 (v1.0.0-rc1 for 1.0.0~rc1)
#   1.0.0~dev20261221.210500.0123abc      a commit before it: older than 1.0.0~rc1 and 1.0.0, to dpkg and to rpm
#   1.0.0+20261221.210500.0123abc         a commit after it: newer, and older than 1.0.1
#   … .dirty                              with changes that are not committed
set -eu
cd "$(dirname "$0")/.."
version=$(cat internal/util/release/VERSION)
if ! commit=$(TZ=UTC git log -1 --abbrev=7 --date=format-local:%Y%m%d.%H%M%S --format=%cd.%h 2>/dev/null); then
	echo "$version~dev" # sources without their history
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
