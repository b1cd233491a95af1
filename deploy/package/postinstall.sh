#!/bin/sh
# Runs after installation and upgrade, for both the deb and the rpm.
set -e
export LC_ALL=C
getent group quorate >/dev/null || groupadd --system quorate

# policy_allows UNIT ACTION fails if policy-rc.d forbids the action. As in deb-systemd-invoke, which
# rpm systems lack, only the exit status 101 forbids it.
policy_allows() {
	[ -x /usr/sbin/policy-rc.d ] || return 0
	/usr/sbin/policy-rc.d "$1.service" "$2" || [ $? != 101 ]
}

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# Restart running daemons into the new version. The daemon hands over its VIPs before it exits.
	for unit in quorate-witness quorate; do
		if policy_allows $unit restart; then
			systemctl try-restart $unit || echo "$unit failed to restart; see journalctl -u $unit" >&2
		elif systemctl -q is-active $unit; then
			echo "policy-rc.d forbids restarting $unit. To switch to the new version: systemctl restart $unit"
		fi
	done
fi
if [ ! -e /etc/quorate/quorate.yaml ]; then
	echo "To set up this host as a node, run: quorate init"
elif [ -d /run/systemd/system ]; then # removing the package disables the unit
	systemctl -q is-enabled quorate || echo "quorate is configured but not enabled. To enable and start it: systemctl enable --now quorate"
elif [ -S /run/quorate/quorate.sock ]; then
	echo "The old version of quorate is still running. To switch to the new one, stop it and run: quorate run"
else
	echo "quorate is configured but not running. To start it: quorate run"
fi
