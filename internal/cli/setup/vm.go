package setup

import (
	"fmt"
	"io/fs"
	"regexp"
	"time"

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

// VMLease is the lease of a new cluster on virtual machines. It outlasts the pause of a live
// migration, and a failover still takes no longer than with keepalived's defaults.
const VMLease = 3 * time.Second

// IsVirtualMachine reports whether root is the file system of a virtual machine.
func IsVirtualMachine(root fs.FS) bool {
	for name, sign := range vmSigns {
		if text, err := fs.ReadFile(root, name); err == nil && sign.Match(text) {
			return true
		}
	}
	return false
}

// ProposeVMLease sets the lease for a virtual machine, unless the user has already given one.
func (a *Answers) ProposeVMLease() {
	if a.Lease == "" {
		a.Lease = config.FormatDuration(VMLease)
		a.isLeaseForVM = true
	}
}

// LeaseNote returns the line that tells the user about a lease that was lengthened for a virtual
// machine, or "" if it was not. cfg is the result of the answers.
func (a *Answers) LeaseNote(cfg *config.Config) string {
	if !a.isLeaseForVM || cfg.Lease != VMLease {
		return ""
	}
	return fmt.Sprintf("virtual machine: set lease: %s and renew: %s to tolerate pauses; for a faster failover, "+
		"remove both on every node and restart\n", config.FormatDuration(cfg.Lease), config.FormatDuration(cfg.Renew))
}
