#!/bin/sh
# Prints the path of a current etcd, which no longer has version 2 of the API. It is ETCD if that is
# set. Otherwise the script builds etcd once, which takes a few minutes: the packages of Debian and
# conda-forge are older than 3.6.
set -eu
version=3.7.5
etcd=${ETCD:-${XDG_CACHE_HOME:-$HOME/.cache}/quorate/etcd/v$version/etcd}
if [ -z "${ETCD:-}" ] && [ ! -x "$etcd" ]; then
	echo "building etcd $version; to avoid this, set ETCD to the path of etcd 3.6 or later" >&2
	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	cd "$work"
	# go install refuses the module, because its go.mod has replace directives.
	printf 'module build\n\ngo 1.27.0\n\nrequire go.etcd.io/etcd/server/v3 v%s\n' "$version" >go.mod
	CGO_ENABLED=0 "${GO:-go}" build -mod=mod -o "$etcd.part" go.etcd.io/etcd/server/v3
	mv "$etcd.part" "$etcd"
fi
echo "$etcd"
