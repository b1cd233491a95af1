#!/bin/sh
# Prints the directory that contains the Kubernetes programs and Helm. It is KUBE if that is set.
# Otherwise micromamba installs them from conda-forge, which takes a minute. Without micromamba, only
# kube-apiserver and kube-proxy are built, in half an hour; the tests with kubelets then fail.
set -eu
version=${1:-1.37.2}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/kubernetes
dir=$cache/v$version
# use DIRECTORY PROGRAM prints the directory and exits if it contains the program.
use() { if [ -x "$1/$2" ]; then echo "$1" && exit; fi; }
[ -z "${KUBE:-}" ] || use "$KUBE" kube-apiserver
use "$cache/conda/bin" helm
if command -v micromamba >&2 && micromamba create -y -p "$cache/conda" -c conda-forge \
	kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 'kubernetes-helm>=4' >&2; then
	use "$cache/conda/bin" helm
fi
use "$dir" kube-apiserver
echo "building kube-apiserver and kube-proxy, which takes half an hour; to avoid this, install micromamba or set KUBE" >&2
mkdir -p "$dir"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
printf 'module build\n\ngo 1.27.0\n\nrequire k8s.io/kubernetes v%s\n' "$version" >go.mod
export GOFLAGS=-mod=mod CGO_ENABLED=0
source=$(go mod download -json "k8s.io/kubernetes@v$version" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')
# Kubernetes requires its staging modules at v0.0.0. They are published as v0.MINOR.PATCH.
awk -v v="v0.${version#*.}" '$2 == "v0.0.0" { print "replace " $1 " => " $1 " " v }' "$source/go.mod" >>go.mod
for program in kube-proxy kube-apiserver; do
	echo "building $program $version" >&2
	go build -p 1 -trimpath -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=v$version" -o "$dir/$program.part" "k8s.io/kubernetes/cmd/$program" >&2
	mv "$dir/$program.part" "$dir/$program"
done
echo "$dir"
