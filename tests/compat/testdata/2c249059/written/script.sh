#!/bin/sh
# A user's script, written against 2c249059. It reads tables by their columns, and JSON with jq.
set -eu
quorate members | awk 'NR == 1 { for (i = 1; i <= NF; i++) at[$i] = i; next } $at["READY"] == "yes" { print "ready", $at["NAME"], $at["ROLE"] }'
quorate members | grep -c 'level [0-9]'
quorate members --json | jq -r '.[] | select(.alive and .voter) | "voter \(.name) \(.instance | length) \(.version)"'
quorate status --json | jq -r '"\(.verdict) \(.cluster) \(.leader) \(.quorum) \(.lease_ms)", (.vips[] | "\(.name) \(.owner) \(.epoch) \(.addresses[0])")'
quorate status --json | jq -r '"\(.level | type) \(.election) \(.single_owner) \(.state)", (.members[] | "\(.name) \(.role) \(.alive) \(.drained) \(.level | type)")'
quorate status | awk 'NR == 1 { print $1 } owner && $owner ~ /^n/ { print "group", $1, $owner } !NF { owner = 0 } $1 == "GROUP" { for (i = 1; i <= NF; i++) if ($i == "OWNER") owner = i }'
quorate drain n1 --json | jq -r '"\(.node) \(.drained) \(.groups | length)"'
quorate undrain n1 --json | jq -r '"\(.node) \(.drained)"'
quorate move web n3 --json | jq -r '"\(.group) to \(.to) \(.epoch)"'
quorate move web n2 >/dev/null
quorate drain n1 >/dev/null
quorate undrain n1 >/dev/null
quorate status --json | jq -r '.vips[] | select(.name == "web") | .owner'
quorate version --json | jq -r 'has("version") and has("go") and has("os") and has("arch")'
