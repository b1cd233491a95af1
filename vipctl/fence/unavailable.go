package fence

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrUnavailable means that this host cannot have the BPF fence. Then the daemon does not start, unless its
// configuration allows it to do without.
var ErrUnavailable = errors.New("the BPF fence is not available")

func unavailableError(requirement string, cause error) error {
	return fmt.Errorf("%w: %s: %w. `fence: lifetime` in the configuration does without it, and loses: "+
		"addresses go by the kernel's clock of whole seconds, not exactly at the end of the lease; a process "+
		"that was frozen can re-arm that clock late, so two hosts may answer for a while; and the lease must "+
		"be at least 3s", ErrUnavailable, requirement, cause)
}

// needed lists the capabilities that the fence needs. CAP_SYS_ADMIN is needed to find programs and maps by their ids,
// which is how the fence of an earlier process is found again. It includes CAP_BPF.
var requiredCaps = []struct {
	bit  uint
	name string
}{
	{unix.CAP_SYS_ADMIN, "CAP_SYS_ADMIN (to find the fence of an earlier life)"},
	{unix.CAP_NET_ADMIN, "CAP_NET_ADMIN (to attach to devices)"},
}

func checkCapabilities() error {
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
	return fmt.Errorf("%w: this process lacks %s: run it as root, or as the systemd unit of quorate does",
		ErrUnavailable, strings.Join(missing, " and "))
}

// label returns the label by which SELinux judges this process, or nothing if there is no SELinux.
func selinuxLabel() string {
	text, _ := os.ReadFile("/proc/self/attr/current") // this fails if there is no such security module
	return strings.TrimRight(string(text), "\x00\n")
}

// underSELinux explains the refusal if this process has the label of an ordinary container. Processes of that type may
// not use BPF.
func explainSELinux(err error, label string) error {
	parts := strings.Split(label, ":") // user:role:type:level
	if !errors.Is(err, os.ErrPermission) || len(parts) < 3 || !strings.HasPrefix(parts[2], "container") {
		return err
	}
	return fmt.Errorf("SELinux lets no container of type %s use BPF: run it with `docker run --security-opt label=disable`, "+
		"in Kubernetes with `seLinuxOptions: {type: spc_t}`: %w", parts[2], err)
}

const offsetsFile = "/proc/self/timens_offsets"

// CheckTimeNamespace returns an error if the CLOCK_BOOTTIME of this process is shifted against the kernel's. The
// fence's program reads the host's clock, so every deadline would be wrong by that offset.
func CheckTimeNamespace() error {
	text, err := os.ReadFile(offsetsFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil // a kernel without time namespaces has no offsets
	}
	if err != nil {
		return fmt.Errorf("read the time namespace's offsets: %w", err)
	}
	return checkOffsets(string(text))
}

// checkOffsets reads lines that have the name of a clock, seconds and nanoseconds. The first kernels with time
// namespaces write the clock as a number (7).
func checkOffsets(text string) error {
	for line := range strings.Lines(text) {
		f := strings.Fields(line)
		if len(f) != 3 || f[0] != "boottime" && f[0] != "7" {
			continue
		}
		if f[1] != "0" || f[2] != "0" {
			return fmt.Errorf("%s: boottime is shifted by %s s %s ns: the fence compares with the host's clock, "+
				"so every lease would end at the wrong time; start the daemon outside that time namespace",
				offsetsFile, f[1], f[2])
		}
	}
	return nil
}
