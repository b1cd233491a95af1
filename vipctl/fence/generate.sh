#!/bin/sh
# Compiles fence.bpf.c to fence.bpf.o. Run it with: go generate ./vipctl/fence
#
# It needs clang and llvm-strip, version 14 or later (Debian: apt-get install clang llvm). It also
# writes fence.bpf.stamp, with a hash of the sources and the version of the compiler, from which the
# tests can tell that the object is current.
set -eu
cd "$(dirname "$0")"
export LC_ALL=C
clang=${CLANG:-clang}

# -mcpu=v1 pins the instruction set. Clang 20 defaults to v3, and then emits atomic instructions
# that need Linux 5.12. -g produces the BTF of the maps; the other debug information is stripped.
"$clang" -target bpfel -mcpu=v1 -std=gnu11 -O2 -g -Wall -Wextra -Wenum-conversion -Werror \
	-fdebug-compilation-dir=. -c fence.bpf.c -o fence.bpf.o
"${LLVM_STRIP:-llvm-strip}" -g fence.bpf.o
{
	echo "sources $(cat ./*.bpf.[ch] | sha256sum | cut -d' ' -f1)"
	echo "compiler $("$clang" --version | head -n 1)"
} >fence.bpf.stamp
