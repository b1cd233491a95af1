package lanwatch

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/linktopo"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/hello"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// lanKernel is the set of kernel operations that a Watcher needs. See lan.LANs.
type lanKernel interface {
	Neighbours(link string) (vipctl.LANSegment, error)
	AnnounceUnicast(link string, announcements []vipctl.UnicastAnnouncement) error
	AddNeighbours(link string, neighbours []vipctl.Neighbour) error
	WatchClaims(ctx context.Context, link string, addrs []netip.Addr, onClaim func(lan.Claim)) error
	OpenHelloSocket(link string, cluster hello.ShortID) (helloSocket, error)
	UsableAddrs(link string) ([]netip.Prefix, error)
	LocalMACs(link string, remote []vipctl.MAC) (map[vipctl.MAC]bool, error)
	Ping(ctx context.Context, ping neighbourPing, onReply func()) error
	Probe(ctx context.Context, link string, addrs []netip.Addr, count int,
		gap, wait time.Duration) (netip.Addr, net.HardwareAddr, bool, error)
}

// lanKernelAdapter adapts lan.LANs to the lanKernel interface.
type lanKernelAdapter struct {
	lan.LANs
	kernel *kernel.Kernel
}

func newKernelAdapter(k *kernel.Kernel) lanKernelAdapter { return lanKernelAdapter{lan.Of(k), k} }

// OpenHelloSocket opens a socket for hellos on an interface.
func (k lanKernelAdapter) OpenHelloSocket(link string, cluster hello.ShortID) (helloSocket, error) {
	return k.LANs.OpenHelloSocket(link, cluster)
}

// UsableAddrs returns the addresses of an interface, except those that have not passed duplicate
// address detection.
func (k lanKernelAdapter) UsableAddrs(link string) ([]netip.Prefix, error) {
	l, err := k.kernel.Link(link)
	if err != nil {
		return nil, err
	}
	all, err := k.kernel.AddressesOf(l.Index)
	if err != nil {
		return nil, err
	}
	var out []netip.Prefix
	for _, a := range all {
		if a.Flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED) == 0 {
			out = append(out, a.Prefix)
		}
	}
	return out, nil
}

// LocalMACs returns the MAC addresses that an interface reaches without leaving this host. See
// linktopo.LocalMACs.
func (k lanKernelAdapter) LocalMACs(link string, remote []vipctl.MAC) (map[vipctl.MAC]bool, error) {
	l, err := k.kernel.Link(link)
	if err != nil {
		return nil, err
	}
	links, err := k.kernel.CachedDevices()
	if err != nil {
		return nil, err
	}
	local := linktopo.NewLocalMACs(links, l.Index, remote)
	err = k.kernel.WithOwnConn(func(c *rtnetlink.Conn) error { return c.ForwardingEntries(local.AddEntry) })
	if err != nil {
		return nil, fmt.Errorf("list forwarding entries: %w", err)
	}
	return local.All(), nil
}
