#!/bin/bash
# package.sh VERSION OUTPUT
#
# Writes the chart archive, as `helm package` does but without needing Helm. The chart's default
# image tag is VERSION. The same inputs and SOURCE_DATE_EPOCH give the same bytes.
set -euo pipefail
export LC_ALL=C
[ $# = 2 ] || { echo "usage: $0 VERSION OUTPUT" >&2; exit 2; }
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -r "$(dirname "$0")/quorate" "$work"
sed -i "s/^version: .*/version: $1/; s/^appVersion: .*/appVersion: \"$1\"/; /make release/d" "$work/quorate/Chart.yaml"
(cd "$work" && find quorate -type f | sort |
	tar --mtime="@${SOURCE_DATE_EPOCH:-0}" --owner=0 --group=0 --numeric-owner --mode=644 -c -T -) | gzip -9n >"$2"
