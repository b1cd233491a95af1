package fence

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/cilium/ebpf/rlimit"
	"golang.org/x/sys/unix"
)

// ErrUnavailable means that the BPF fence cannot be used on this host. The daemon then refuses to
// start, unless it is configured to run without the BPF fence.
var ErrUnavailable = errors.New("the BPF fence is not available")

func unavailableError(requirement string, cause error) error {
	return fmt.Errorf("%w: %s: %w. Setting `fence: lifetime` works without BPF, but is weaker: addresses expire in "+
		"whole seconds instead of exactly with the lease; a frozen process can renew them late, so two hosts "+
		"may briefly hold a VIP; and the lease must be at least 3s", ErrUnavailable, requirement, cause)
}

// rejectedError explains a failure of loadPrograms.
func rejectedError(cause error) error {
	return unavailableError("the kernel must accept the program (Linux 5.8 or later, with CONFIG_BPF_SYSCALL "+
		"and CONFIG_NET_CLS_BPF or tcx)", cause)
}

func removeMemlock() error {
	if err := rlimit.RemoveMemlock(); err != nil {
		return unavailableError("raise RLIMIT_MEMLOCK, which kernels before 5.11 require: with Docker use "+
			"`docker run --ulimit memlock=-1`, in Kubernetes add the capability SYS_RESOURCE", err)
	}
	return nil
}

// requiredCaps lists the capabilities that the fence needs. Opening programs and maps by ID, which
// is how the fence of a previous run is found, requires CAP_SYS_ADMIN. That capability includes
// CAP_BPF.
var requiredCaps = []struct {
	bit  uint
	name string
}{
	{unix.CAP_SYS_ADMIN, "CAP_SYS_ADMIN (to find the fence of a previous run)"},
	{unix.CAP_NET_ADMIN, "CAP_NET_ADMIN (to attach to interfaces)"},
}

func checkCapabilities() error {
	if err := CheckUserNamespace(); err != nil {
		return err
	}
	hdr := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&hdr, &data[0]); err != nil {
		return fmt.Errorf("read this process's capabilities: %w", err)
	}
	var missing []string
	for _, n := range requiredCaps {
		if data[n.bit/32].Effective&(1<<(n.bit%32)) == 0 {
			missing = append(missing, n.name)
		}
	}
	if missing == nil {
		return nil
	}
	return fmt.Errorf("%w: this process lacks %s: run it as root, or with the capabilities of quorate's systemd unit",
		ErrUnavailable, strings.Join(missing, " and "))
}

// selinuxLabel returns the SELinux label of this process, or "" if there is none.
func selinuxLabel() string {
	text, _ := os.ReadFile("/proc/self/attr/current") // fails without a security module
	return strings.TrimRight(string(text), "\x00\n")
}

// explainSELinux adds a hint to a permission error if label is that of an ordinary container, which
// SELinux does not allow to use BPF. Other errors are returned unchanged.
func explainSELinux(err error, label string) error {
	parts := strings.Split(label, ":") // user:role:type:level
	if !errors.Is(err, os.ErrPermission) || len(parts) < 3 || !strings.HasPrefix(parts[2], "container") {
		return err
	}
	return fmt.Errorf("SELinux does not allow containers of type %s to use BPF: with Docker use `docker run "+
		"--security-opt label=disable`, in Kubernetes `seLinuxOptions: {type: spc_t}`: %w", parts[2], err)
}

const offsetsFile = "/proc/self/timens_offsets"

// CheckTimeNamespace returns an error if this process runs in a time namespace that offsets
// CLOCK_BOOTTIME. The BPF program reads the host's clock, so every deadline would be wrong by that
// offset.
func CheckTimeNamespace() error {
	text, err := os.ReadFile(offsetsFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the kernel has no time namespaces
	}
	if err != nil {
		return fmt.Errorf("read the time namespace's offsets: %w", err)
	}
	return checkOffsets(string(text))
}

// checkOffsets returns an error if text, the contents of offsetsFile, has a nonzero boottime
// offset. Each line holds a clock name, seconds and nanoseconds. The first kernels with time
// namespaces print the clock ID (7) instead of the name.
func checkOffsets(text string) error {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) != 3 || f[0] != "boottime" && f[0] != "7" {
			continue
		}
		if f[1] != "0" || f[2] != "0" {
			return fmt.Errorf("%s: boottime is offset by %s s %s ns: the fence uses the host's clock, so every "+
				"lease would expire at the wrong time; start the daemon outside that time namespace",
				offsetsFile, f[1], f[2])
		}
	}
	return nil
}
