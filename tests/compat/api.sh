#!/bin/sh
# Usage: api.sh [-update]
#
# Compares the exported API of the public Go packages with that of the last release, and fails if a
# program written against that release would no longer compile. With -update, it records the current
# API instead; do that for each release.
#
# testdata/api.tar.gz holds the release's API as export data of golang.org/x/exp/cmd/apidiff, so the
# comparison needs no git history.
set -eu
cd "$(dirname "$0")/../.."
module=github.com/quorate/quorate
archive=tests/compat/testdata/api.tar.gz
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
GOBIN=$tmp go install golang.org/x/exp/cmd/apidiff@v0.0.0-20261211212107-2c960c75c82f

if [ "${1:-}" = -update ]; then
	mkdir "$tmp/api"
	for package in $(go list ./election/... ./fsm/... ./vipctl/... ./vrrpcompat/... | grep -v /internal/); do
		"$tmp/apidiff" -w "$tmp/api/$(echo "${package#"$module/"}" | tr / _)" "$package"
	done
	tar -C "$tmp" --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -c api | gzip -9n >"$archive"
	exit
fi
tar -C "$tmp" -xzf "$archive"

# aliases prints the old and the new name of each renamed type in a deprecated.go, if it exists.
aliases() {
	[ ! -e "$1" ] || sed -nE 's/^type ([A-Za-z]+) = ([A-Za-z]+)$/\1 \2/p' "$1"
}

# apidiff examines one package at a time, and so cannot see that a type of another package was
# renamed and left an alias behind. This sed script replaces each such alias with the new name, and
# then deletes the reports of signatures that are equal.
for file in $(find election fsm vipctl vrrpcompat -name deprecated.go); do
	package=$module/$(dirname "$file")
	aliases "$file" | while read -r old new; do printf '%s\n' "s#$package\\.$old\\>#$package.$new#g"; done
done >"$tmp/filter.sed"
cat >>"$tmp/filter.sed" <<EOF
# Boottime was declared in an internal package, so no other module could name it.
s#$module/internal/util/clock\.Boottime#$module/vipctl.Boottime#g
/changed from (.*) to \1\$/d
# The constant fsm.Level rises with each new format version.
/^- Level: value changed/d
EOF

failed=0
for file in "$tmp"/api/*; do
	package=$module/$(basename "$file" | tr _ /)
	changes=$("$tmp/apidiff" -incompatible "$file" "$package" 2>&1) || failed=1
	# In those reports, the package's own types have no qualifier.
	aliases "${package#"$module/"}/deprecated.go" | while read -r old new; do
		printf '%s\n' "/changed from/s#([ (*]|\\])$old\\>([,)])#\\1$new\\2#g"
	done >"$tmp/own.sed"
	changes=$(printf '%s\n' "$changes" | sed -E -f "$tmp/own.sed" -f "$tmp/filter.sed")
	[ -n "$changes" ] || continue
	failed=1
	printf '%s\n%s\n' "$package has incompatible changes since the last release:" "$changes" >&2
done
[ "$failed" = 0 ] || echo "Keep the old form in the package's deprecated.go; see docs/maintainers/contributing.md." >&2
exit "$failed"
