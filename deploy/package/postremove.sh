#!/bin/sh
set -e
export LC_ALL=C
[ ! -d /run/systemd/system ] || systemctl daemon-reload
if [ "$1" = purge ]; then
	rm -rf /etc/quorate /var/lib/quorate /run/quorate /var/log/quorate.log /var/lib/cloud-address /var/lib/quorate-witness /var/lib/private/quorate-witness /etc/default/quorate-witness
	! getent group quorate >/dev/null || groupdel quorate
fi
