#!/bin/sh
# dpkg passes "remove" or "upgrade"; rpm passes the number of versions that remain installed.
set -e
export LC_ALL=C
case $1 in remove | 0) ;; *) exit 0 ;; esac

# policy_allows UNIT ACTION fails if policy-rc.d forbids the action. As in deb-systemd-invoke, which
# rpm systems lack, only the exit status 101 forbids it.
policy_allows() {
	[ -x /usr/sbin/policy-rc.d ] || return 0
	/usr/sbin/policy-rc.d "$1.service" "$2" || [ $? != 101 ]
}

daemon_kept=
# The daemon hands over its VIPs before it exits.
if [ -d /run/systemd/system ]; then
	for unit in quorate quorate-witness; do
		if policy_allows $unit stop; then
			systemctl disable --now $unit || :
			continue
		fi
		systemctl disable $unit || :
		systemctl -q is-active $unit || continue
		echo "policy-rc.d forbids stopping $unit, so it is still running. To stop it: systemctl stop $unit"
		[ $unit != quorate ] || daemon_kept=yes
	done
fi
# If the daemon failed to start, its fence is still attached. Remove it while the binary exists.
# The same command would make a running daemon release its VIPs.
if [ -z "$daemon_kept" ] && [ -e /etc/quorate/quorate.yaml.guarded ]; then
	/usr/bin/quorate release --unguard --config /etc/quorate/quorate.yaml || :
fi
# The guard unit stays active until the next boot, so stop it before its unit file is removed.
if [ -d /run/systemd/system ] && policy_allows quorate-guard stop; then
	systemctl stop quorate-guard || :
fi
# Stop the processes that `quorate init` started: the daemon on hosts without systemd, and the
# server for join tokens. They are not services of the init system, so policy-rc.d does not apply.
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
