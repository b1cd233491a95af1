#!/bin/sh
# Compares what the Go packages for other programs export with the last release, and fails if a program that was written
# against that would not compile any more. With -update it keeps the present state, which is for a release.
#
# The release is kept in testdata/api.tar.gz as export data of golang.org/x/exp/cmd/apidiff, so it needs no history of git.
set -eu
cd "$(dirname "$0")/../.."
module=github.com/quorate/quorate
kept=tests/compat/testdata/api.tar.gz
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
GOBIN=$tmp go install golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f

if [ "${1:-}" = -update ]; then
	mkdir "$tmp/api"
	for package in $(go list ./election/... ./fsm/... ./vipctl/... ./vrrpcompat/... | grep -v /internal/); do
		"$tmp/apidiff" -w "$tmp/api/$(echo "${package#"$module/"}" | tr / _)" "$package"
	done
	tar -C "$tmp" --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -c api | gzip -9n >"$kept"
	exit
fi
tar -C "$tmp" -xzf "$kept"
# Level rises with the formats. Who has the method Rekey goes on; it is asked for apart, for programs of 8e083f1.
meant='^- Level: value changed|^- Handlers\.Rekey: removed'
# Instant and Address moved to another package and left aliases behind. Boottime is declared in an
# internal package, so no outside program can name its import path.
moved="s#$module/[a-z/]+\.(Instant|Address|Boottime)\>#\1#g; /changed from (.*) to \1\$/d"
failed=0
for file in "$tmp"/api/*; do
	package=$module/$(basename "$file" | tr _ /)
	changed=$("$tmp/apidiff" -incompatible "$file" "$package" 2>&1) || failed=1
	changed=$(printf '%s\n' "$changed" | sed -E "$moved" | grep -Ev "$meant") || :
	[ -n "$changed" ] || continue
	failed=1
	printf '%s\n%s\n' "$package is not what it was at the last release:" "$changed" >&2
done
[ "$failed" = 0 ] || echo "Bring back the old form in the package's deprecated.go, see docs/maintainers/contributing.md." >&2
exit "$failed"
