#!/bin/sh
# Usage: build-release.sh COMMIT DIR
#
# Builds DIR/quorate from an earlier commit of this repository. DIR must be an absolute path.
#
# Only the first call for a commit is slow: -trimpath makes the cached packages independent of DIR,
# and go run caches the linked program too, which go build does not. Disabling optimizations saves a
# quarter of the time.
set -eu
commit=$1 dir=$2
mkdir -p "$dir/sources"
git -C "$(dirname "$0")/../.." archive "$commit" | tar -x -C "$dir/sources"
cd "$dir/sources"
CGO_ENABLED=0 GOGC=400 go run -trimpath -buildvcs=false -gcflags='./...=-N -l -dwarf=false' -exec 'cp -t ..' ./cmd/quorate
