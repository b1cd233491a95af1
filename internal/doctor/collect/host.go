// Package collect gathers the facts that `quorate doctor` evaluates. Gather inspects the local
// host, and Probe exchanges test packets with the other nodes on the VIP interfaces.
//
// The package makes no lasting changes. Its test packets use addresses and protocols that other
// software ignores, and it removes the neighbour entries that it adds.
package collect

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/memlock"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// Options describes which host facilities the node uses.
type Options struct {
	DataDir string // empty if the node stores nothing
	// The fence mode: bpf or lifetime, or empty if the node has no fence.
	Fence string
	// TryFence tests whether the kernel accepts the fence's programs. A running daemon has proved that.
	TryFence bool
}

// Gather collects the facts about this host. It takes at most a second on a healthy host, and does
// not wait for the disk once ctx is done.
func Gather(ctx context.Context, opt Options) doctor.Host {
	h := doctor.Host{MissingCaps: missingCaps(), Kernel: kernel.Release(), Cloud: detectCloud(), NonlocalBind: -1}
	h.Privileged = len(h.MissingCaps) == 0
	h.MACs = hostMACs()
	if err := fence.CheckTimeNamespace(); err != nil {
		h.TimeNamespaceProblem = err.Error()
	}
	if v, err := readSysctl("ipv4/ip_nonlocal_bind"); err == nil {
		h.NonlocalBind = v
	}
	// Exists only in the initial network namespace.
	if v, err := readSysctl("core/optmem_max"); err == nil {
		h.OptmemMax = v
	}
	h.AddressProto = kernel.SupportsAddressProtocol()
	h.SockDestroy = sockDestroySupport()
	h.Memory = memoryLocks()
	h.Fence = doctor.Fence{Mode: opt.Fence}
	var wg sync.WaitGroup
	if opt.DataDir != "" {
		wg.Go(func() { h.Disk = measureDisk(ctx, opt.DataDir) })
	}
	if opt.Fence == nodestatus.FenceBPF {
		checkFenceSupport(&h.Fence, opt.TryFence)
	}
	wg.Wait()
	return h
}

// memoryLocks reports what the daemon has locked in memory. It returns nil in any other process.
func memoryLocks() *doctor.Memory {
	result, isDaemon := memlock.ProcessResult()
	if !isDaemon {
		return nil
	}
	m := &doctor.Memory{Swap: memlock.HostHasSwap()}
	if result.Program != nil {
		m.ProgramProblem = result.Program.Error()
	}
	if result.Heap != nil {
		m.HeapProblem = result.Heap.Error()
	}
	return m
}

// requiredCaps lists the capabilities that the daemon needs, with their bit numbers
// (capabilities(7)).
var requiredCaps = []struct {
	bit  uint
	name string
}{
	{unix.CAP_NET_ADMIN, "CAP_NET_ADMIN"},
	{unix.CAP_NET_RAW, "CAP_NET_RAW"},
	{unix.CAP_SYS_ADMIN, "CAP_SYS_ADMIN"},
}

func missingCaps() []string {
	out := []string{}
	header := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
	var data [2]unix.CapUserData
	if err := unix.Capget(&header, &data[0]); err != nil {
		return append(out, "unknown capabilities (cannot read them): "+err.Error())
	}
	for _, n := range requiredCaps {
		if data[n.bit/32].Effective&(1<<(n.bit%32)) == 0 {
			out = append(out, n.name)
		}
	}
	return out
}

// hostMACs returns the MAC addresses of all interfaces of this host.
func hostMACs() []string {
	out := []string{}
	list, _ := net.Interfaces() // on error, the facts still have the MACs of the VIP interfaces
	for _, d := range list {
		if len(d.HardwareAddr) > 0 {
			out = append(out, d.HardwareAddr.String())
		}
	}
	return out
}

// readSysctl reads an integer sysctl, given the elements of its path below /proc/sys/net.
func readSysctl(path ...string) (int, error) {
	text, err := os.ReadFile("/proc/sys/net/" + filepath.Join(path...))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// effectiveSysctls returns the sysctl values that apply to an interface. For the IPv4 settings, the
// kernel uses the greater of the "all" value and the interface's own
// (Documentation/networking/ip-sysctl.rst).
func effectiveSysctls(iface string) map[string]int {
	out := map[string]int{}
	for _, name := range []string{"arp_ignore", "arp_announce", "rp_filter", "promote_secondaries",
		"drop_gratuitous_arp"} {
		own, err := readSysctl("ipv4/conf", iface, name)
		all, aerr := readSysctl("ipv4/conf", "all", name)
		if err == nil && aerr == nil {
			out[name] = max(own, all)
		}
	}
	if own, err := readSysctl("ipv6/conf", iface, "disable_ipv6"); err == nil {
		out["disable_ipv6"] = own
	}
	return out
}

// cloudVendors maps substrings of the DMI firmware data to cloud providers whose networks are not
// real LANs.
var cloudVendors = []struct{ word, name string }{
	{"amazon ec2", "Amazon EC2"},
	{"google", "Google Cloud"},
	{"7783-7084-3265-9085-8269-3286-77", "Microsoft Azure"},
	{"alibaba", "Alibaba Cloud"},
	{"oraclecloud", "Oracle Cloud"},
	{"digitalocean", "DigitalOcean"},
	{"hetzner", "Hetzner"},
	{"tencent", "Tencent Cloud"},
	{"scaleway", "Scaleway"},
	{"linode", "Linode"},
	{"vultr", "Vultr"},
}

func detectCloud() string {
	for _, file := range []string{"sys_vendor", "bios_vendor", "product_name", "chassis_asset_tag"} {
		text, err := os.ReadFile("/sys/class/dmi/id/" + file)
		if err != nil {
			continue
		}
		for _, c := range cloudVendors {
			if strings.Contains(strings.ToLower(string(text)), c.word) {
				return c.name
			}
		}
	}
	return ""
}

// sockDestroySupport detects SOCK_DESTROY by asking the kernel to destroy a connection that cannot
// exist. A kernel that supports the operation returns ENOENT.
func sockDestroySupport() doctor.Support {
	bogus := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} // no connection uses port 0
	switch err := netlink.SocketDestroy(bogus, bogus); {
	case errors.Is(err, unix.ENOENT):
		return doctor.Supported
	case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.EINVAL):
		return doctor.Unsupported
	}
	return 0
}
