#!/bin/bash
# Usage: image.sh SUITE DIR
#
# Builds a QEMU image of the given Debian suite, without KVM, loop devices or booting it. It writes
# root.img (ext4, unpartitioned), vmlinuz, initrd and release (the kernel version) to DIR.
#
# It requires root and the packages listed in the Makefile. MIRROR is the package mirror, and
# defaults to the Debian mirror that this machine's apt uses.
#
# A machine reads its name and address from the kernel command line, and receives commands as files
# in a shared directory. See the scripts in guest/.
set -euo pipefail
suite=$1 out=$2
here=$(cd "$(dirname "$0")" && pwd)
mirror=${MIRROR:-$(apt-get indextargets --format '$(ORIGIN) $(CODENAME) $(REPO_URI)' 'Created-By: Packages' |
	awk '$1 == "Debian" && $2 !~ /-/ { print $3; exit }')}
mirror=${mirror:-http://deb.debian.org/debian}
packages=systemd-sysv,dbus,udev,kmod,ifupdown,iproute2,nftables,procps,busybox-static,keepalived,ipvsadm,systemd-timesyncd,strace
modules="virtio_pci virtio_blk ext4 9pnet_virtio" # for the disk, and for the shared directory before Linux 5.17
work=$(mktemp -d)
root=$work/root
# debootstrap mounts this machine's /proc and /sys under $root, and leaves them mounted if it is
# interrupted. Unmount them first, so that rm does not descend into them.
cleanup() {
	for m in proc sys dev/pts dev; do mountpoint -q "$root/$m" && umount -l "$root/$m"; done
	rm -rf --one-file-system "$work"
}
trap cleanup EXIT

step() { printf '%5d s  %s\n' $SECONDS "$*"; }

step "installing the packages of $suite"
debootstrap --variant=minbase --include=$packages "$suite" "$root" "$mirror" >"$work/log" 2>&1 || { tail -5 "$work/log"; exit 1; }

# Only unpack the kernel package. Installing it takes minutes, and builds an initrd for all
# hardware.
step "unpacking the kernel"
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

step "building the initrd"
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

step "creating the disk image"
mkdir -p "$out"
truncate -s 2G "$out/root.img"
mkfs.ext4 -q -F -O ^metadata_csum -d "$root" "$out/root.img"
cp "$work"/kernel/boot/vmlinuz-"$release" "$out/vmlinuz"
mv "$work/initrd.gz" "$out/initrd"
echo "$release" >"$out/release" # written last, to mark the image as complete
step "done: Linux $release"
