#!/bin/sh
# dpkg passes "remove" or "upgrade"; rpm passes the number of versions that remain installed.
set -e
case $1 in remove | 0) ;; *) exit 0 ;; esac

# The daemon hands over its VIPs before it exits.
if [ -d /run/systemd/system ]; then
	systemctl disable --now quorate quorate-witness || :
fi
# If the daemon failed to start, its fence is still attached. Remove it while the binary exists.
[ ! -e /etc/quorate/quorate.yaml.guarded ] || /usr/bin/quorate release --unguard --config /etc/quorate/quorate.yaml || :
# The guard unit stays active until the next boot, so stop it before its unit file is removed.
[ ! -d /run/systemd/system ] || systemctl stop quorate-guard || :
# Stop the processes that `quorate init` started: the daemon on hosts without systemd, and the
# server for join tokens.
for file in /run/quorate/invitation.pid /run/quorate/quorate.pid; do
	[ -s "$file" ] || continue
	pid=$(cat "$file")
	rm "$file"
	case $(readlink "/proc/$pid/exe") in /usr/bin/quorate*) ;; *) continue ;; esac
	kill "$pid" || continue
	for _ in $(seq 150); do
		kill -0 "$pid" 2>/dev/null || break
		sleep 0.1
	done
done
