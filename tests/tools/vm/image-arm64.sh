#!/bin/bash
# Usage: image-arm64.sh DIR SUITE
#
# Like image.sh, for an arm64 machine with Debian's kernel for 16 KiB pages. Installing a foreign
# Debian would need an emulator in this machine's kernel, so the system is BusyBox in the initrd, and
# root.img is an empty disk for the daemon's data.
set -euo pipefail
out=$1 suite=$2
here=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
. "$here/common.sh"

step "unpacking the kernel"
unpack_kernel "$suite" arm64 linux-image-arm64-16k busybox-static
mkdir -p "$work/root/lib" "$out"
mv "$tree" "$work/root/lib/modules"
depmod -b "$work/root" "$release"

step "building the initrd"
pack_initrd "$work/root" "$work/busybox-static/usr/bin/busybox" "$here/guest/init-busybox" \
	virtio_pci virtio_blk virtio_net crc32c_generic ext4 9p 9pnet_virtio sch_ingress cls_bpf nf_tables nft_ct tcp_diag udp_diag
truncate -s 256M "$out/root.img"
mkfs.ext4 -q -F -b 4096 "$out/root.img"
finish_image "$out"
