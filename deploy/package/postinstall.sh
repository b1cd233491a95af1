#!/bin/sh
# Runs after installation and upgrade, for both the deb and the rpm.
set -e
getent group quorate >/dev/null || groupadd --system quorate

if [ -d /run/systemd/system ]; then
	systemctl daemon-reload
	# Restart running daemons into the new version. The daemon hands over its VIPs before it exits.
	systemctl try-restart quorate-witness || echo "quorate-witness failed to restart; see journalctl -u quorate-witness" >&2
	systemctl try-restart quorate || echo "quorate failed to restart; see journalctl -u quorate" >&2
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
