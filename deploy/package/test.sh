#!/bin/bash
# test.sh DIST: installs the deb from DIST on Debian without systemd, sets up a node, upgrades it
# while a neighbor pings the VIP, then removes and purges the package. It repeats this with the rpm.
# It needs root, and changes nothing outside the image directory and its own namespaces.
#
# PREVIOUS is the package to upgrade from. The default is the package in DIST with a lower version.
set -euo pipefail
export LC_ALL=C
dist=$(realpath "$1")
cd "$(dirname "$0")/../.."
image=.cache/vm/${DEBIAN:-bookworm}
vip=10.0.0.200
ls "$dist"/quorate_*_amd64.deb >/dev/null 2>&1 || { echo "$dist has no packages: run make package first" >&2; exit 1; }

if [ "${INSIDE:-}" != yes ]; then
	[ -e "$image/release" ] || tests/tools/vm/image.sh "$image" "${DEBIAN:-bookworm}" # shared with make vm
	# All processes, mounts and interfaces are cleaned up with their namespaces.
	INSIDE=yes exec unshare --mount --net --pid --fork --mount-proc "$0" "$dist"
fi

work=$(mktemp -d)
root=$work/root
trap 'umount -l "$root"/{proc,sys,dev}; rm -rf --one-file-system "$work"' EXIT
mkdir "$root"
debugfs -R "rdump / $root" "$image/root.img" 2>/dev/null
mkdir -p "$root"/{proc,sys,dev,tmp,run}
mount -t proc proc "$root/proc"
mount -t sysfs sysfs "$root/sys"
mount --rbind /dev "$root/dev"

deb=$(echo "$dist"/quorate_*_amd64.deb)
cp "$deb" "$root/tmp/new.deb"
if [ -n "${PREVIOUS:-}" ]; then
	cp "$PREVIOUS" "$root/tmp/old.deb"
else
	dpkg-deb -R "$deb" "$work/old"
	sed -i 's/^Version: .*/Version: 0.0.0/' "$work/old/DEBIAN/control"
	dpkg-deb -b -Znone "$work/old" "$root/tmp/old.deb" >/dev/null
fi

# Create the host's interface, and a neighbor in the same subnet.
ip link set lo up
ip link add eth0 type veth peer name neighbour
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
unshare --net sleep infinity &
neighbour=$!
until [ "$(readlink /proc/$neighbour/ns/net)" != "$(readlink /proc/self/ns/net)" ]; do sleep 0.05; done
ip link set neighbour netns $neighbour
outside() { nsenter --net=/proc/$neighbour/ns/net "$@"; }
outside ip address add 10.0.0.9/24 dev neighbour
outside ip link set neighbour up

failed=0
on() { printf '\n# %s\n' "$*"; PATH=/usr/sbin:/usr/bin:/sbin:/bin chroot "$root" "$@"; }
expect() { # a description, and a command that must succeed
	if "${@:2}"; then echo "ok: $1"; else echo "FAILED: $1"; failed=1; fi
}
no() { ! "$@"; }
answers() { outside arping -q -c 1 -w 2 -I neighbour $vip; }

# has_notices ROOT tests whether the package in ROOT has a notice for each module in its binary.
has_notices() {
	local modules module
	modules=$(go version -m "$1/usr/bin/quorate" | awk '$1 == "dep" { print $2 "@" $3 }')
	[ -n "$modules" ] || return 1
	for module in quorate $modules; do
		grep -qxF "==== $module ====" "$1/usr/share/doc/quorate/copyright" || { echo "no notice for $module"; return 1; }
	done
}

# Both packages must contain the same files, except for the directory of the zsh completions.
files() { (cd "$1" && find . ! -type d -printf '%M %u:%g %p\n' | sort -k3 && find . -type f -exec sha256sum {} + | sort -k2); }
for arch in amd64:x86_64 arm64:aarch64 armhf:armv7hl; do
	ls "$dist"/quorate_*_"${arch%:*}.deb" >/dev/null 2>&1 || continue
	mkdir -p "$work/$arch"/{deb,rpm}
	dpkg-deb -x "$dist"/quorate_*_"${arch%:*}.deb" "$work/$arch/deb"
	rpm2cpio "$dist"/quorate-*."${arch#*:}.rpm" | (cd "$work/$arch/rpm" && cpio -id --quiet)
	mv "$work/$arch/deb/usr/share/zsh"/{vendor-completions,site-functions}
	expect "deb and rpm for ${arch%:*} have the same files" diff <(files "$work/$arch/deb") <(files "$work/$arch/rpm")
	expect "the packages for ${arch%:*} have the notice of every linked module" has_notices "$work/$arch/deb"
done

life() { # commands that install, upgrade and remove
	$1
	on quorate init --peers none --vip $vip --lease 250ms # the same on a virtual machine
	for _ in $(seq 100); do
		! answers >/dev/null || break
	done
	on quorate status
	expect "the VIP is reachable" answers
	expect "the group quorate owns the socket" [ "$(chroot "$root" stat -c %G /run/quorate/quorate.sock)" = quorate ]
	expect "others may not read the configuration" [ "$(stat -c %a "$root/etc/quorate")" = 750 ]
	expect "the example passes quorate check" chroot "$root" quorate check /usr/share/doc/quorate/examples/three-nodes.yaml
	expect "the man pages are installed" [ -s "$root/usr/share/man/man1/quorate-init.1.gz" ]
	expect "the manual is installed" [ -s "$root/usr/share/doc/quorate/docs/../deploy/examples/all-keys.yaml" ]
	expect "the changelog is installed" [ -s "$root/usr/share/doc/quorate/changelog.gz" ]
	expect "the scripts are executable" [ -x "$root/usr/lib/quorate/cloud-address" -a -x "$root/usr/lib/quorate/rolling-restart.sh" ]

	local before ping
	before=$(cat "$root/run/quorate/quorate.pid")
	nsenter --net=/proc/$neighbour/ns/net ping -q -i 0.02 $vip >"$work/ping" & # not via outside(), so that the signal reaches ping
	ping=$!
	sleep 1
	$2
	sleep 1
	kill -INT $ping
	wait $ping || :
	cat "$work/ping"
	expect "no ping was lost during the upgrade" grep -q ' 0% packet loss' "$work/ping"
	expect "the daemon was not restarted" [ "$(readlink "/proc/$before/root")" = "$root" ]
	expect "the configuration is kept" [ -s "$root/etc/quorate/quorate.yaml" ]

	$3
	expect "the VIP is down" no answers
	expect "the daemon has exited" no [ -e "/proc/$before" ]
	expect "the configuration is kept" [ -s "$root/etc/quorate/quorate.yaml" ]
}

life "on dpkg -i /tmp/old.deb" "on dpkg -i /tmp/new.deb" "on dpkg -r quorate"
said=$(on dpkg -i /tmp/new.deb) # wait for it, because the next dpkg needs the lock
expect "reinstalling prints how to start the node" grep -q "To start it: quorate run" <<<"$said"
on dpkg -P quorate
left=$(cd "$root" && find etc usr var run -path var/lib/dpkg -prune -o -name '*quorate*' -print)
expect "nothing is left: $left" [ -z "$left" ]
expect "the group is gone" no chroot "$root" getent group quorate

# rpm runs the package's scripts in the chroot too. Its dependency has another name on Debian.
rpm=$(echo "$dist"/quorate-*.x86_64.rpm)
by_rpm() { printf '\n# rpm %s\n' "$*"; rpm --root "$root" --nodeps "$@"; }
life "by_rpm -i $rpm" "by_rpm -U --replacepkgs $rpm" "by_rpm -e quorate"
exit $failed
