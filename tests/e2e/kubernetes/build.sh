#!/bin/sh
# Prints where kube-apiserver and kube-proxy are: in the folder KUBE, from conda-forge by micromamba, which takes a minute, or built from
# their Go module, which takes half an hour on two processors.
set -eu
version=${1:-1.37.2}
cache=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/kubernetes
dir=$cache/v$version
for have in "${KUBE:-$cache/conda/bin}" "$cache/conda/bin" "$dir"; do
	if [ -x "$have/kube-apiserver" ] && [ -x "$have/kube-proxy" ]; then
		echo "$have"
		exit
	fi
done
if command -v micromamba >&2 && micromamba create -y -p "$cache/conda" -c conda-forge kubernetes-server kubernetes-node >&2; then
	echo "$cache/conda/bin"
	exit
fi
echo "kube-apiserver and kube-proxy are built now, for half an hour: with micromamba they would be here in a minute, and KUBE may name a folder that has them" >&2
mkdir -p "$dir"
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
printf 'module build\n\ngo 1.26.0\n\nrequire k8s.io/kubernetes v%s\n' "$version" >go.mod
export GOFLAGS=-mod=mod CGO_ENABLED=0
source=$(go mod download -json "k8s.io/kubernetes@v$version" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')
# Kubernetes names its own modules without a version, because it has them in its tree. They are released as v0.
awk -v v="v0.${version#*.}" '$2 == "v0.0.0" { print "replace " $1 " => " $1 " " v }' "$source/go.mod" >>go.mod
for program in kube-proxy kube-apiserver; do
	echo "building $program $version" >&2
	go build -p 1 -trimpath -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=v$version" -o "$dir/$program.part" "k8s.io/kubernetes/cmd/$program" >&2
	mv "$dir/$program.part" "$dir/$program"
done
echo "$dir"
