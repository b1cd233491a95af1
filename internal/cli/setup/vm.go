package setup

import (
	"fmt"
	"io/fs"
	"regexp"

	"github.com/quorate/quorate/internal/config"
)

// vmSigns lists files whose contents show that Linux runs in a virtual machine. Only x86 has the
// CPU flag; other architectures are recognized by their firmware.
var vmSigns = map[string]*regexp.Regexp{
	"proc/cpuinfo":                  regexp.MustCompile(`(?m)^flags\s*:.*\bhypervisor\b`),
	"sys/hypervisor/type":           regexp.MustCompile(`\w`),
	"sys/class/dmi/id/sys_vendor":   regexp.MustCompile(`QEMU|VMware|Parallels|Xen|OpenStack`),
	"sys/class/dmi/id/product_name": regexp.MustCompile(`Virtual|KVM|Google Compute Engine`),
	"sys/class/dmi/id/bios_vendor":  regexp.MustCompile(`Amazon EC2`),
	"proc/device-tree/compatible":   regexp.MustCompile(`dummy-virt`),
}

// LeaseNote returns advice on the lease if root is the file system of a virtual machine and cfg is
// a cluster with the default lease or a shorter one. Otherwise it returns "".
func LeaseNote(root fs.FS, cfg *config.Config) string {
	if cfg.Lease > config.DefaultLease || len(cfg.Peers) < 2 || !isVirtualMachine(root) {
		return ""
	}
	return fmt.Sprintf("this host is a virtual machine: a pause of most of the lease (%s), as during a snapshot or "+
		"live migration, can cause a failover. A longer lease tolerates such pauses but fails over more slowly. "+
		"To set one, run `quorate init --undo` before other nodes join, and repeat init with --lease 2s, for example; "+
		"see \"Choosing the lease\" in docs/failover.md", config.FormatDuration(cfg.Lease))
}

func isVirtualMachine(root fs.FS) bool {
	for name, sign := range vmSigns {
		if text, err := fs.ReadFile(root, name); err == nil && sign.Match(text) {
			return true
		}
	}
	return false
}
