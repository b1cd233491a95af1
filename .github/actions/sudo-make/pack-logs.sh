#!/bin/bash
# Usage: pack-logs.sh FILE
#
# Packs what failed tests have left behind into a compressed archive: out/, the directories of their
# labs, and the inputs that the fuzzer has found. Run it as root at the top of the checkout.
set -euo pipefail
shopt -s nullglob
file=$1 tmp=${TMPDIR:-/tmp}

# Lists the logs and configurations, without programs, disks, images and source trees.
list_logs() {
	mkdir -p out
	find out "$tmp"/qlab-* "$tmp"/quorate-lab-* -xdev \
		-type d \( -name lib -o -name images -o -name share -o -name etcd -o -name 'src-*' \) -prune -o \
		-type f ! -perm /111 ! -name '*.qcow2*' -print0
}

list_fuzz_findings() { git ls-files -z --others -- '*/testdata/fuzz/*'; }

# tar exits with 1 if a daemon that outlived its test is still writing to its log.
{ list_logs && list_fuzz_findings; } | { tar --null -T - -czf "$file" || [ $? = 1 ]; }
