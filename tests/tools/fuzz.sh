#!/usr/bin/env bash
# Usage: fuzz.sh TIME
#
# Runs every fuzz target for TIME, and then lists the targets that have failed.
set -euo pipefail
cd "$(dirname "$0")/../.."
fuzztime=$1
log=$(mktemp)
trap 'rm -f "$log"' EXIT

# fuzz runs one target. By default, the fuzzer spends up to a minute on minimizing each input that adds
# coverage, which leaves a target with large inputs no time to try others.
fuzz() {
	local name=$1 dir=$2
	echo "$name in $dir"
	"${GO:-go}" test -C "$dir" -run '^$' -fuzz "^$name\$" -fuzztime "$fuzztime" -fuzzminimizetime 100x </dev/null | tee "$log"
}

# reported_deadline succeeds if the last run found no failing input, but reported the end of TIME as
# an error (golang/go#75804).
reported_deadline() {
	grep -qx ' *context deadline exceeded' "$log" && ! grep -q 'Failing input written' "$log"
}

failed=()
while IFS=: read -r file name; do
	dir=$(dirname "$file")
	fuzz "$name" "$dir" && continue
	reported_deadline && fuzz "$name" "$dir" && continue
	failed+=("$name in $dir")
done < <(grep -rHo --include='*_test.go' '^func Fuzz[A-Za-z0-9_]*' . | sed 's/:func /:/' | sort -u)

if [ ${#failed[@]} -gt 0 ]; then
	printf 'FAILED %s\n' "${failed[@]}" >&2
	exit 1
fi
