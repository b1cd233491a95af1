#!/bin/bash
# Usage: image.sh DIR SUITE [selinux]
#
# Builds a QEMU image of the given Debian suite, without KVM, loop devices or booting it. It writes
# root.img (ext4, unpartitioned), vmlinuz, initrd and release (the kernel version) to DIR. With selinux,
# the image has Debian's default policy, and is labelled.
#
# It requires root and the packages listed in the Makefile. See common.sh for MIRROR.
#
# A machine reads its name and address from the kernel command line, and receives commands as files
# in a shared directory. See the scripts in guest/.
set -euo pipefail
out=$1 suite=$2 selinux=${3:-}
here=$(cd "$(dirname "$0")" && pwd)
packages=systemd-sysv,dbus,udev,kmod,ifupdown,iproute2,nftables,procps,busybox-static,keepalived,ipvsadm,systemd-timesyncd,strace
modules=(virtio_pci virtio_blk ext4 9pnet_virtio) # for the disk, and for the shared directory before Linux 5.17
if [ -n "$selinux" ]; then
	packages+=,selinux-basics,selinux-policy-default
	modules+=(virtio_net) # udev can be too slow to load it before ifup runs
fi
work=$(mktemp -d)
root=$work/root
# debootstrap mounts this machine's /proc and /sys under $root, and leaves them mounted if it is
# interrupted. Unmount them first, so that rm does not descend into them.
cleanup() {
	for m in proc sys dev/pts dev; do mountpoint -q "$root/$m" && umount -l "$root/$m"; done
	rm -rf --one-file-system "$work"
}
trap cleanup EXIT

. "$here/common.sh"

step "installing the packages of $suite"
debootstrap --variant=minbase --include=$packages "$suite" "$root" "$mirror" >"$work/log" 2>&1 || { tail -5 "$work/log"; exit 1; }

step "unpacking the kernel"
unpack_kernel "$suite" amd64 linux-image-amd64 chrony
rm -rf "$tree/$release"/kernel/{sound,drivers/{gpu,media,infiniband,staging,scsi,usb,net/{ethernet,wireless}}}
mkdir -p "$root/usr/lib/modules"
mv "$tree/$release" "$root/usr/lib/modules/"
depmod -b "$root" "$release"

step "building the initrd"
pack_initrd "$root" "$root/bin/busybox" "$here/guest/init" "${modules[@]}"

step "configuring the system"
cp -r "$here/guest/etc/." "$root/etc/"
install -m 755 "$here"/guest/vm-* "$root/usr/local/sbin/"
mkdir -p "$root/share" "$root/var/log/journal"
# Debian's time services conflict with each other, so copy only the files that chrony needs to run.
install -D "$work/chrony/usr/sbin/chronyd" "$root/usr/sbin/chronyd"
install -D -m 644 "$work/chrony/usr/share/chrony/chrony.conf" "$root/etc/chrony/chrony.conf"
: >"$root/etc/machine-id" # each machine generates its own on first boot
chroot "$root" systemctl enable vm-name vm-jobs >/dev/null 2>&1
chroot "$root" systemctl mask systemd-logind getty@tty1 serial-getty@ttyS0 >/dev/null 2>&1 # no interactive logins
chroot "$root" systemctl disable systemd-timesyncd keepalived nftables apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer \
	e2scrub_reap fstrim.timer systemd-pstore >/dev/null 2>&1 || true
rm -rf "$root"/var/{lib/apt/lists,cache/apt,log/bootstrap.log} "$root"/etc/apt/sources.list "$root"/usr/share/{doc,man,locale}

if [ -n "$selinux" ]; then
	step "labelling the files"
	sed -i 's/^SELINUX=.*/SELINUX=enforcing/' "$root/etc/selinux/config"
	# The policy has no label for a 9p file system, and does not let mount(8) assign one. BusyBox is unconfined.
	sed -i '/ 9p /d' "$root/etc/fstab"
	sed -i '/^ExecStart=/i ExecStartPre=/bin/busybox mount -t 9p -o context=system_u:object_r:nfs_t:s0,trans=virtio,version=9p2000.L share /share' \
		"$root/etc/systemd/system/vm-jobs.service"
	chroot "$root" systemctl disable selinux-autorelabel-mark >/dev/null 2>&1
	chroot "$root" setfiles -F /etc/selinux/default/contexts/files/file_contexts /
fi

step "creating the disk image"
mkdir -p "$out"
truncate -s 2G "$out/root.img"
mkfs.ext4 -q -F -O ^metadata_csum -d "$root" "$out/root.img"
finish_image "$out"
