#!/bin/bash
# image.sh SUITE FOLDER: a Debian of that suite for qemu, made without KVM, loop devices or a boot of its own.
#
# FOLDER has afterwards: root.img (ext4, no partitions), vmlinuz, initrd, release (the kernel's). It needs root and the packages that
# the Makefile names. MIRROR is where packages come from; unset: where this machine's apt gets Debian's.
#
# The machines know each other's names by the kernel's command line, and do what they are told by files in a shared folder: guest/.
set -euo pipefail
suite=$1 out=$2
here=$(cd "$(dirname "$0")" && pwd)
mirror=${MIRROR:-$(apt-get indextargets --format '$(ORIGIN) $(CODENAME) $(REPO_URI)' 'Created-By: Packages' |
	awk '$1 == "Debian" && $2 !~ /-/ { print $3; exit }')}
mirror=${mirror:-http://deb.debian.org/debian}
packages=systemd-sysv,dbus,udev,kmod,ifupdown,iproute2,nftables,procps,busybox-static,keepalived,systemd-timesyncd
modules="virtio_pci virtio_blk ext4 9pnet_virtio"   # what it takes to find the disk, and the shared folder before Linux 5.17
work=$(mktemp -d)
root=$work/root
# debootstrap has this machine's /proc and /sys mounted in there: when it is interrupted they are still, and are not to be emptied.
tidy() {
	for m in proc sys dev/pts dev; do mountpoint -q "$root/$m" && umount -l "$root/$m"; done
	rm -rf --one-file-system "$work"
}
trap tidy EXIT

step() { printf '%5d s  %s\n' $SECONDS "$*"; }

step "packages of $suite"
debootstrap --variant=minbase --include=$packages "$suite" "$root" "$mirror" >"$work/log" 2>&1 || { tail -5 "$work/log"; exit 1; }

# Its package is only unpacked: to install it takes minutes, and makes an initrd for every machine there is.
step "kernel"
mkdir -p "$work"/{lists/partial,cache/archives/partial}
touch "$work/status"
echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main" >"$work/sources.list"
apt=(-qq -o APT::Sandbox::User=root -o "Dir::Etc::sourcelist=$work/sources.list" -o Dir::Etc::sourceparts=/dev/null
	-o "Dir::State::lists=$work/lists" -o "Dir::State::status=$work/status" -o "Dir::Cache=$work/cache")
apt-get "${apt[@]}" update
kernel=$(apt-cache "${apt[@]}" depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-[0-9]\)/\1/p' | head -1)
(cd "$work" && apt-get "${apt[@]}" download "$kernel" chrony && dpkg-deb -x "$kernel"_*.deb kernel && dpkg-deb -x chrony_*.deb chrony)
release=${kernel#linux-image-}
tree=$(dirname "$(find "$work/kernel" -type d -path "*/modules/$release")")
rm -rf "$tree/$release"/kernel/{sound,drivers/{gpu,media,infiniband,staging,scsi,usb,net/{ethernet,wireless}}}
mkdir -p "$root/usr/lib/modules"
mv "$tree/$release" "$root/usr/lib/modules/"
depmod -b "$root" "$release"

step "initrd"
mkdir -p "$work"/initrd/{bin,dev,proc,root}
cp "$root/bin/busybox" "$work/initrd/bin/"
# shellcheck disable=SC2086
for m in $modules; do modprobe -d "$root" -S "$release" --show-depends "$m"; done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
	while read -r file; do
		name=$(basename "$file" .xz)
		case $file in *.xz) xz -dc "$file" ;; *) cat "$file" ;; esac >"$work/initrd/$name"
		echo "$name" >>"$work/initrd/modules"
	done
install -m 755 "$here/guest/init" "$work/initrd/init"
(cd "$work/initrd" && find . | cpio -o -H newc --quiet | gzip -1) >"$work/initrd.gz"

step "settings"
cp -r "$here/guest/etc/." "$root/etc/"
install -m 755 "$here"/guest/vm-* "$root/usr/local/sbin/"
mkdir -p "$root/share" "$root/var/log/journal"
# Debian installs one time service only, so of the second there is what it needs to run.
install -D "$work/chrony/usr/sbin/chronyd" "$root/usr/sbin/chronyd"
install -D -m 644 "$work/chrony/usr/share/chrony/chrony.conf" "$root/etc/chrony/chrony.conf"
: >"$root/etc/machine-id"                           # each machine makes its own when it first boots
chroot "$root" systemctl enable vm-name vm-jobs >/dev/null 2>&1
chroot "$root" systemctl mask systemd-logind getty@tty1 serial-getty@ttyS0 >/dev/null 2>&1 # nobody logs in
chroot "$root" systemctl disable systemd-timesyncd keepalived nftables apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
	e2scrub_reap fstrim.timer systemd-pstore >/dev/null 2>&1 || true
rm -rf "$root"/var/{lib/apt/lists,cache/apt,log/bootstrap.log} "$root"/etc/apt/sources.list "$root"/usr/share/{doc,man,locale}

step "disk"
mkdir -p "$out"
truncate -s 2G "$out/root.img"
mkfs.ext4 -q -F -O ^metadata_csum -d "$root" "$out/root.img"
cp "$work"/kernel/boot/vmlinuz-"$release" "$out/vmlinuz"
mv "$work/initrd.gz" "$out/initrd"
echo "$release" >"$out/release"                     # the last: with it the image is whole
step "done: Linux $release"
