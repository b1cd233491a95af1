#!/bin/bash
# build.sh OUT: builds deb and rpm packages, an SBOM if jq is installed, and checksums. The build is
# reproducible.
#
# NFPM is the packaging command. VERSION defaults to the output of deploy/version.sh. ARCHES lists
# the architectures (amd64, arm64, arm), and defaults to this machine's. With RELEASE=1, the output
# also includes the binaries and their licence notices, the man pages, the deploy scripts, the images
# and the Helm chart.
set -euo pipefail
export LC_ALL=C
out=$1 built=out/package
say() { echo "$*" >&2; }

least=$(sed -n 's/^go //p' go.mod)
if ! go list -m >/dev/null 2>&1; then # fails on an older Go that cannot download a newer toolchain
	say "Building requires Go $least or later, but found: $(go version 2>&1 || :). Install it from https://go.dev/dl and put it first in PATH."
	exit 1
fi
command -v git >/dev/null || { say "Building requires git to determine the version. Install the git package."; exit 1; }
command -v jq >/dev/null || say "jq is not installed, so no SBOM will be generated."

VERSION=${VERSION:-$(deploy/version.sh)}
LDFLAGS="-s -w -X main.version=$VERSION"
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export VERSION SOURCE_DATE_EPOCH
# One binary serves all 32-bit ARM hosts: ARMv5 code with software floating point also runs on
# routers without an FPU, and on ARMv6 boards whose distribution calls itself armhf.
export GOARM=5

rm -rf "$out" "$built"
mkdir -p "$out" "$built"
program() { CGO_ENABLED=0 GOOS=linux GOARCH=$1 go build -trimpath -buildvcs=false -ldflags "$LDFLAGS" -o "$built/quorate" ./cmd/quorate; }

# notices ARCH DIRECTORY... prints the licences of all code in the programs in these directories.
notices() { CGO_ENABLED=0 go run -trimpath ./deploy/package/notices -arch "$@"; }

# Image tags and chart versions do not allow the tilde of a release candidate.
tag=${VERSION//\~/-}

# image_archive ARCH packs the daemon that was just built, and the Kubernetes controller. The image
# for 32-bit ARM is meant for a witness on a small device, and omits the controller.
image_archive() {
	local platform=$1 programs=("$built/quorate") sources=(cmd/quorate)
	if [ "$1" = arm ]; then
		platform=arm/v$GOARM
	else
		CGO_ENABLED=0 GOOS=linux GOARCH=$1 go build -C cmd/quorate-services -trimpath -buildvcs=false \
			-ldflags "-s -w" -o "$PWD/$built/quorate-services" .
		programs+=("$built/quorate-services")
		sources+=(cmd/quorate-services)
	fi
	notices "$1" "${sources[@]}" >"$built/image.notices"
	NOTICES=$built/image.notices deploy/image/archive.sh "quorate:$tag" "$platform" "$built/image.tar" "${programs[@]}"
	gzip -9n <"$built/image.tar" >"$out/quorate_${VERSION}_image_$1.tar.gz"
}

# package FORMAT ARCH packs the daemon that was just built. nfpm translates amd64 and arm64 for rpm.
package() { ARCH=$2 $NFPM package --config deploy/package/nfpm.yaml --packager "$1" --target "$out"; }

say "compiling quorate $VERSION (the first build takes a few minutes)"
# Man pages and shell completions are the same for all architectures.
program "$(go env GOHOSTARCH)"
"$built/quorate" man "$built/man"
gzip -9n "$built"/man/*
deploy/package/manual.sh "$built/doc"
for shell in bash zsh fish; do "$built/quorate" completion $shell >"$built/quorate.$shell"; done

for ARCH in ${ARCHES:-$(go env GOHOSTARCH)}; do
	say "packaging for $ARCH"
	program $ARCH
	notices $ARCH cmd/quorate >"$built/copyright"
	! command -v jq >/dev/null || go version -m -json "$built/quorate" |
		jq --arg version "$VERSION" -f deploy/package/sbom.jq >"$out/quorate_${VERSION}_$ARCH.cdx.json"
	[ -z "${RELEASE:-}" ] || cp "$built/quorate" "$out/quorate_${VERSION}_linux_$ARCH"
	[ -z "${RELEASE:-}" ] || cp "$built/copyright" "$out/quorate_${VERSION}_$ARCH.notices.txt"
	[ -z "${RELEASE:-}" ] || image_archive $ARCH
	if [ $ARCH = arm ]; then
		package deb armel
		package deb armhf
		package rpm armv7hl
	else
		package deb $ARCH
		package rpm $ARCH
	fi
done

# packed NAME FOLDER FILE...: creates a reproducible archive.
packed() {
	name=$1 folder=$2
	shift 2
	tar -C "$folder" --sort=name --mtime="@$SOURCE_DATE_EPOCH" --owner=0 --group=0 --numeric-owner --mode=u+rw,go+r,go-w \
		--transform "s,^\./,,S" --transform "s,^,quorate-$VERSION/,S" -c "$@" | gzip -9n >"$out/quorate_${VERSION}_$name.tar.gz"
}
if [ -n "${RELEASE:-}" ]; then
	packed manual "$built" man
	scripts=$(git ls-files deploy | grep -v '_test\.go$' | grep -v '^deploy/package/')
	packed deploy . $scripts
	deploy/helm/package.sh "$tag" "$out/quorate-$tag.tgz"
	# GitHub renames an attached file whose name has a tilde, which would invalidate SHA256SUMS.
	for file in "$out"/*; do
		name=${file##*/}
		[[ $name != *~* ]] || mv "$file" "$out/${name//\~/-}"
	done
fi
(cd "$out" && sha256sum -- * >SHA256SUMS)
ls -l "$out"
