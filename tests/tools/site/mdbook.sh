#!/bin/sh
# Prints the path of mdBook at the pinned version. Unless that version is on the PATH, micromamba
# installs it from conda-forge. Exits with 77 if neither is available.
set -eu
version=0.5.2
dir=${XDG_CACHE_HOME:-$HOME/.cache}/quorate/mdbook-$version
for program in mdbook "$dir/bin/mdbook"; do
	if [ "$("$program" --version 2>/dev/null)" = "mdbook v$version" ]; then
		command -v "$program"
		exit
	fi
done
if ! command -v micromamba >/dev/null; then
	echo "mdBook $version is not on the PATH; install micromamba, or run: cargo install --locked mdbook@$version" >&2
	exit 77
fi
micromamba create -q -y -p "$dir" -c conda-forge "mdbook==$version" >&2
echo "$dir/bin/mdbook"
