# shellcheck shell=bash
# Sourced by the scripts that build images. They set work to an empty directory first.
#
# MIRROR is the package mirror, and defaults to the Debian mirror that this machine's apt uses.
mirror=${MIRROR:-$(apt-get indextargets --format '$(ORIGIN) $(CODENAME) $(REPO_URI)' 'Created-By: Packages' |
	awk '$1 == "Debian" && $2 !~ /-/ { print $3; exit }')}
mirror=${mirror:-http://deb.debian.org/debian}

step() { printf '%5d s  %s\n' $SECONDS "$*"; }

# unpack_kernel SUITE ARCH KERNEL PACKAGE unpacks the kernel that a meta package stands for into
# $work/kernel, and one other package into $work/PACKAGE. It sets release to the kernel's version, and
# tree to the directory that has its modules. Installing a kernel would take minutes, and build an initrd
# for all hardware.
unpack_kernel() {
	mkdir -p "$work"/{lists/partial,cache/archives/partial}
	touch "$work/status"
	echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $1 main" >"$work/sources.list"
	local kernel apt=(-qq -o APT::Sandbox::User=root -o "Dir::Etc::sourcelist=$work/sources.list"
		-o Dir::Etc::sourceparts=/dev/null -o "Dir::State::lists=$work/lists" -o "Dir::State::status=$work/status"
		-o "Dir::Cache=$work/cache" -o "APT::Architecture=$2" -o "APT::Architectures=$2")
	apt-get "${apt[@]}" update
	kernel=$(apt-cache "${apt[@]}" depends "$3" | sed -n 's/.*Depends: \(linux-image-[0-9]\)/\1/p' | head -1)
	(cd "$work" && apt-get "${apt[@]}" download "$kernel" "$4" && dpkg-deb -x "$kernel"_*.deb kernel && dpkg-deb -x "$4"_*.deb "$4")
	release=${kernel#linux-image-}
	tree=$(dirname "$(find "$work/kernel" -type d -path "*/modules/$release")")
}

# pack_initrd ROOT BUSYBOX INIT MODULE... writes $work/initrd.gz, with the modules from the installation in
# ROOT and all that they need. The file /modules lists them in the order of loading.
pack_initrd() {
	local m file name
	mkdir -p "$work"/initrd/{bin,dev,proc,root}
	cp "$2" "$work/initrd/bin/"
	install -m 755 "$3" "$work/initrd/init"
	for m in "${@:4}"; do modprobe -d "$1" -S "$release" --show-depends "$m"; done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
		while read -r file; do
			name=$(basename "$file" .xz)
			case $file in *.xz) xz -dc "$file" ;; *) cat "$file" ;; esac >"$work/initrd/$name"
			echo "$name" >>"$work/initrd/modules"
		done
	(cd "$work/initrd" && find . | cpio -o -H newc --quiet | gzip -1) >"$work/initrd.gz"
}

# finish_image DIR completes an image whose root.img exists.
finish_image() {
	cp "$work/kernel/boot/vmlinuz-$release" "$1/vmlinuz"
	mv "$work/initrd.gz" "$1/initrd"
	echo "$release" >"$1/release" # written last, to mark the image as complete
	step "done: Linux $release"
}
