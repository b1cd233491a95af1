package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// A platform is a kind of emulated machine.
type platform struct {
	name       string
	build      []string // the script that builds the image, and its arguments after the directory
	qemu       []string // the emulator with its machine type
	kernelArgs string

	// The remaining fields are set only for the platforms of runMember.
	compile func(ctx context.Context, share string) error // writes quorate to the shared directory
	// The scripts install and start the daemon, and verify what is special about the platform. The
	// script restart replaces a frozen daemon.
	install, start, restart, verify string
}

var amd64QEMU = []string{"qemu-system-x86_64", "-machine", "q35,accel=tcg", "-cpu", "Westmere"}

// debianPlatform returns the platform of the cluster of emulated machines.
func debianPlatform(release string) platform {
	return platform{name: release, build: []string{"image.sh", release}, qemu: amd64QEMU, kernelArgs: "console=ttyS0"}
}

// memberRelease is the Debian release of memberPlatforms.
const memberRelease = "trixie"

// runWithoutInit starts the daemon on a machine without systemd.
const runWithoutInit = "quorate run >>/share/$(hostname)/quorate.log 2>&1 &"

// memberPlatforms are the values of the flag -member.
var memberPlatforms = []platform{
	{
		name:       "arm64",
		build:      []string{"image-arm64.sh", memberRelease},
		qemu:       []string{"qemu-system-aarch64", "-machine", "virt,accel=tcg", "-cpu", "cortex-a76"},
		kernelArgs: "console=ttyAMA0 cryptomgr.notests",
		compile:    compileForARM64,
		install:    "cp /share/quorate /usr/bin/",
		start:      runWithoutInit,
		restart:    "killall -9 quorate; while pidof quorate; do sleep 1; done; " + runWithoutInit,
		verify: `[ "$(uname -m)" = aarch64 ]
grep -m1 'KernelPageSize: *16 kB' /proc/self/smaps`,
	},
	{
		name:       "selinux",
		build:      []string{"image.sh", memberRelease, "selinux"},
		qemu:       amd64QEMU,
		kernelArgs: "console=ttyS0 security=selinux audit=1 audit_backlog_limit=8192 log_buf_len=4M sysctl.kernel.printk_ratelimit=0",
		compile: func(ctx context.Context, share string) error {
			return buildPackage(ctx, share, "quorate.deb", installedVersion)
		},
		// systemd's watchdog would replace the frozen daemon before its lease has expired.
		install: `cp /share/quorate.deb /root/ && dpkg -i /root/quorate.deb
mkdir /etc/systemd/system/quorate.service.d
printf '[Service]\nWatchdogSec=0\n' >/etc/systemd/system/quorate.service.d/test.conf`,
		start:   "systemctl enable --no-block --now quorate",
		restart: "kill -9 $(pidof quorate)", // systemd starts the next one
		// The policy confines keepalived's scripts to keepalived_t, and has no domain for quorate.
		verify: `[ "$(getenforce)" = Enforcing ]
grep -aE ':(initrc|unconfined|unconfined_service)_t:' /run/quorate/hook-context
audit=$(busybox dmesg) # the policy does not let dmesg(1) write to this script
echo "$audit" | grep -m1 'audit.*unit=quorate ' # shows that the log is complete enough
if echo "$audit" | grep 'avc: *denied' | grep 'comm="quorate"'; then exit 1; fi`,
	},
}

func compileForARM64(ctx context.Context, share string) error {
	cmd := exec.CommandContext(ctx, "go", "build", "-ldflags=-s -w", "-o", filepath.Join(share, "quorate"), "./cmd/quorate")
	cmd.Env = append(os.Environ(), "GOARCH=arm64", "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("build quorate for arm64: %w: %s", err, out)
	}
	return nil
}

// An image is the disk image of a platform.
type image struct {
	platform
	dir string
}
