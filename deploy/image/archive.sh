#!/bin/bash
# archive.sh NAME:TAG ARCH OUTPUT PROGRAM...
#
# Writes an image archive for `docker load`, `podman load`, `ctr images import` or `skopeo copy`,
# without a container engine. It has the same layout as the image from the Dockerfile: the programs
# are in /usr/bin, and the first one is the entry point. The CA certificates are this machine's.
# ARCH is a GOARCH with an optional variant, such as amd64 or arm/v5.
# NOTICES names the file with the programs' licences, which deploy/package/notices generates. Set it
# for every image that you distribute.
# The same inputs and SOURCE_DATE_EPOCH give the same bytes.
set -euo pipefail
export LC_ALL=C
[ $# -ge 4 ] || { echo "usage: $0 NAME:TAG ARCH OUTPUT PROGRAM..." >&2; exit 2; }
name=$1 arch=${2%/*} output=$3
variant=
[[ $2 != */* ]] || variant=" \"variant\": \"${2#*/}\","
shift 3
certificates=${CA_CERTIFICATES:-/etc/ssl/certs/ca-certificates.crt}
[ -r "$certificates" ] || { echo "cannot read $certificates: install ca-certificates, or set CA_CERTIFICATES" >&2; exit 1; }
epoch=${SOURCE_DATE_EPOCH:-0}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
pack() { tar --sort=name --mtime="@$epoch" --owner=0 --group=0 --numeric-owner -c "$@"; }

umask 022
root=$work/root
mkdir -p "$root"/{usr/bin,etc/quorate,etc/ssl/certs,run/quorate,tmp,var/lib/quorate,var/lib/quorate-witness}
chmod 1777 "$root/tmp"
chmod 700 "$root"/var/lib/quorate*
install -m 755 "$@" "$root/usr/bin"
install -m 644 "$certificates" "$root/etc/ssl/certs/ca-certificates.crt"
[ -z "${NOTICES:-}" ] || install -D -m 644 "$NOTICES" "$root/usr/share/doc/quorate/copyright"
echo root:x:0:0:root:/:/sbin/nologin >"$root/etc/passwd"
echo root:x:0: >"$root/etc/group"
pack -C "$root" -f "$work/layer.tar" .

cat >"$work/config.json" <<EOF
{
  "architecture": "$arch",$variant
  "os": "linux",
  "created": "$(date -u -d "@$epoch" +%FT%TZ)",
  "config": {
    "Entrypoint": ["/usr/bin/$(basename "$1")"],
    "Cmd": ["run"],
    "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
    "Volumes": {"/var/lib/quorate": {}},
    "Healthcheck": {"Test": ["CMD", "/usr/bin/quorate", "status"], "Interval": 5000000000, "Timeout": 10000000000, "StartPeriod": 30000000000},
    "Labels": {
      "org.opencontainers.image.title": "quorate",
      "org.opencontainers.image.version": "${name##*:}",
      "org.opencontainers.image.licenses": "Apache-2.0",
      "org.opencontainers.image.source": "https://github.com/quorate/quorate"
    }
  },
  "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum <"$work/layer.tar" | cut -d' ' -f1)"]}
}
EOF
echo "[{\"Config\": \"config.json\", \"RepoTags\": [\"$name\"], \"Layers\": [\"layer.tar\"]}]" >"$work/manifest.json"
pack -C "$work" -f - config.json layer.tar manifest.json >"$output"
