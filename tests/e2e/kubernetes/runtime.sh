#!/bin/sh
# Prints the directories that contain containerd, ctr and runc, as a PATH. Debian's packages are
# unpacked and not installed, because installing them would start a service.
set -eu
dir=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/kubernetes/runtime
if [ ! -e "$dir/complete" ]; then
	mkdir -p "$dir"
	cd "$dir"
	apt-get download -q containerd runc >&2 || { apt-get update -q && apt-get download -q containerd runc; } >&2
	for package in *.deb; do dpkg -x "$package" . && rm "$package"; done
	touch complete
fi
echo "$dir/usr/bin:$dir/usr/sbin"
