#!/bin/bash
# Usage: debian.sh FILE
#
# Builds a Debian root file system with the programs that the examples need, as an archive for
# `docker import`. It requires root and debootstrap. MIRROR is the package mirror, and defaults to
# the Debian mirror that this machine's apt uses.
set -euo pipefail
file=$1
mirror=${MIRROR:-$(apt-get indextargets --format '$(ORIGIN) $(CODENAME) $(REPO_URI)' 'Created-By: Packages' |
	awk '$1 == "Debian" && $2 !~ /-/ { print $3; exit }')}
work=$(mktemp -d)
root=$work/root
# debootstrap mounts this machine's /proc and /sys under $root, and leaves them mounted if it is
# interrupted. Unmount them first, so that rm does not descend into them.
cleanup() {
	for m in proc sys dev/pts dev; do mountpoint -q "$root/$m" && umount -l "$root/$m"; done
	rm -rf --one-file-system "$work"
}
trap cleanup EXIT

packages=ca-certificates,dnsmasq-base,haproxy,keepalived,nginx-light
packages+=,dbus,iproute2,openssh-server,python3-apt,systemd-sysv # needed on a host that Ansible manages
debootstrap --variant=minbase --include=$packages bookworm "$root" "${mirror:-http://deb.debian.org/debian}" >"$work/log" 2>&1 || { tail -5 "$work/log"; exit 1; }
# The engine has no internet access. Without apt sources, `apt-get install` still succeeds for
# packages that are already installed.
rm -rf "$root"/var/{lib/apt/lists,cache/apt/*.bin,cache/apt/archives,log/bootstrap.log} "$root"/etc/apt/sources.list "$root"/usr/share/{doc,man,locale}
mkdir -p "$(dirname "$file")" "$root/var/lib/apt/lists/partial" "$root/var/cache/apt/archives/partial"
tar -C "$root" --exclude='./dev/*' -cf "$file.new" .
mv "$file.new" "$file" # rename last, so that an incomplete archive is never used
