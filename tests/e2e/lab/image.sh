#!/bin/bash
# Usage: image.sh
#
# Prints the directory of the Debian 13 installation that the lab's systemd hosts boot, and first
# builds the installation if the cache lacks it. The directory is named after the checksum of this
# script, so a change of the script builds a new image.
#
# Building requires root and debootstrap. MIRROR overrides debootstrap's package mirror.
set -euo pipefail
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/hosts
image=$cache/$(sha256sum <"$0" | cut -c1-16)
root=$cache/partial
packages=systemd-sysv,dbus,iproute2,procps,psmisc,curl,nftables,openssh-server,keepalived,haproxy,redis-server
packages+=,network-manager,firewalld,netplan.io,ufw,iptables,dnsmasq-base,libpam-systemd

install_debian() {
	# In these namespaces, an interrupted debootstrap leaves no mounts or processes behind.
	unshare --mount --pid --fork --kill-child --mount-proc \
		debootstrap --variant=minbase --include=$packages trixie "$root" ${MIRROR:-}
	# The hosts have no route to a mirror or a name server.
	rm -f "$root"/var/lib/apt/lists/*_* "$root"/var/cache/apt/archives/*.deb "$root"/etc/apt/sources.list
	: >"$root/etc/resolv.conf"
}

configure_units() {
	chroot "$root" systemctl disable haproxy keepalived redis-server nftables ssh \
		NetworkManager NetworkManager-wait-online firewalld ufw
	chroot "$root" systemctl enable systemd-networkd ssh.socket
	# These units manage the kernel or the hardware, which the hosts share with this machine, or
	# would only use CPU time.
	chroot "$root" systemctl mask systemd-{timedated,sysctl,binfmt,modules-load,pstore,random-seed}.service \
		console-getty.service proc-sys-fs-binfmt_misc.{auto,}mount sys-kernel-{debug,tracing,config}.mount \
		dev-hugepages.mount systemd-journald-audit.socket {apt-daily,apt-daily-upgrade,dpkg-db-backup,fstrim}.timer \
		systemd-udev{d,-trigger,-settle}.service systemd-udevd-{control,kernel}.socket
	# `netplan apply` calls udevadm, which fails without udev.
	ln -s /usr/bin/true "$root/usr/local/bin/udevadm"
}

# Lets root on each host log in to the others, as the manual's scp commands require.
configure_ssh() {
	install -d -m 700 "$root/root/.ssh"
	chroot "$root" ssh-keygen -q -t ed25519 -N '' -C lab -f /root/.ssh/id_ed25519
	cp "$root/root/.ssh/id_ed25519.pub" "$root/root/.ssh/authorized_keys"
	echo "* $(cat "$root/etc/ssh/ssh_host_ed25519_key.pub")" >"$root/root/.ssh/known_hosts"
}

# Other users must not reach the image, because its setuid programs get no security updates.
install -d -m 700 "$cache"
exec 9>"$cache/lock"
flock 9
if [ ! -d "$image" ]; then
	{
		rm -rf --one-file-system "$root"
		install_debian
		configure_units
		configure_ssh
	} >&2
	mv "$root" "$image"
fi
echo "$image"
