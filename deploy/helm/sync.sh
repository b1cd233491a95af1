#!/bin/sh
# Copies the files that the chart shares with deploy/kubernetes. Symbolic links would not work,
# because some tools omit them when they fetch a chart from Git.
set -eu
export LC_ALL=C
cd "$(dirname "$0")"
for copy in quorate/files/*.yaml; do
	cp "../kubernetes/services/${copy##*/}" "$copy"
done
# The first object is a Namespace, which Helm does not allow in crds/.
sed '1,/^---$/d' ../kubernetes/metallb/definitions.yaml >quorate/charts/crds/crds/metallb.yaml
