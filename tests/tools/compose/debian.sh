#!/bin/bash
# debian.sh FILE: a Debian with the programs of the examples, as the archive that `docker import` takes. It needs root and
# debootstrap. MIRROR is where packages come from; unset: where this machine's apt gets Debian's.
set -euo pipefail
file=$1
mirror=${MIRROR:-$(apt-get indextargets --format '$(ORIGIN) $(CODENAME) $(REPO_URI)' 'Created-By: Packages' |
	awk '$1 == "Debian" && $2 !~ /-/ { print $3; exit }')}
work=$(mktemp -d)
root=$work/root
# debootstrap has this machine's /proc and /sys mounted in there: when it is interrupted they are still, and are not to be emptied.
tidy() {
	for m in proc sys dev/pts dev; do mountpoint -q "$root/$m" && umount -l "$root/$m"; done
	rm -rf --one-file-system "$work"
}
trap tidy EXIT

packages=ca-certificates,dnsmasq-base,haproxy,keepalived,nginx-light
packages+=,dbus,iproute2,openssh-server,python3-apt,systemd-sysv # what makes it a host for Ansible
debootstrap --variant=minbase --include=$packages bookworm "$root" "${mirror:-http://deb.debian.org/debian}" >"$work/log" 2>&1 || { tail -5 "$work/log"; exit 1; }
# Nothing can be fetched in the engine: with no sources, `apt-get install` of what is there succeeds.
rm -rf "$root"/var/{lib/apt/lists,cache/apt/*.bin,cache/apt/archives,log/bootstrap.log} "$root"/etc/apt/sources.list "$root"/usr/share/{doc,man,locale}
mkdir -p "$(dirname "$file")" "$root/var/lib/apt/lists/partial" "$root/var/cache/apt/archives/partial"
tar -C "$root" --exclude='./dev/*' -cf "$file.new" .
mv "$file.new" "$file"                              # with its name the archive is whole
