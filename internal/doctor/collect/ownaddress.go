package collect

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/netns"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/lan"
)

// The probes for a host's own address are as short as the agent's for a VIP.
const (
	ownProbeCount    = 3
	ownProbeInterval = 50 * time.Millisecond
	ownProbeTimeout  = 200 * time.Millisecond
)

// ProbeNodeAddress returns the claim of another host to addr, the node address, or nil. A cloned machine
// makes such a claim, and looks like a firewall to the other nodes.
func ProbeNodeAddress(ctx context.Context, k *kernel.Kernel, addr netip.Addr) (*doctor.Claim, error) {
	if detectCloud() != "" {
		return nil, nil // a cloud network answers for every address
	}
	snapshot, err := k.CachedSnapshot()
	if err != nil {
		return nil, err
	}
	for index, p := range snapshot.All {
		if p.Addr() != addr.WithZone("") || index == netns.LoopbackIndex {
			continue
		}
		name, err := k.LinkName(index)
		if err != nil {
			return nil, err
		}
		_, mac, found, err := lan.Of(k).Probe(ctx, name, []netip.Addr{addr}, ownProbeCount, ownProbeInterval, ownProbeTimeout)
		if !found {
			return nil, err
		}
		return &doctor.Claim{Interface: name, Address: p.Addr().String(), MAC: mac.String()}, nil
	}
	return nil, nil
}

// hostIPv4Address returns one of the host's own IPv4 addresses on an interface, or the zero value.
func hostIPv4Address(d doctor.Interface) netip.Addr {
	addrs, _ := (&net.Interface{Index: d.Index}).Addrs() // without an address, the probe only finds less
	for _, a := range addrs {
		p, err := netip.ParsePrefix(a.String())
		if err == nil && p.Addr().Is4() && !slices.Contains(d.VIPs, p.Addr().String()) {
			return p.Addr()
		}
	}
	return netip.Addr{}
}

// localInterfacesWith returns the names of this host's interfaces that have one of the MAC addresses.
func localInterfacesWith(macs map[string]bool) (names []string) {
	if len(macs) == 0 {
		return nil
	}
	all, _ := net.Interfaces() // on error, the probe only finds less
	for _, l := range all {
		if macs[l.HardwareAddr.String()] {
			names = append(names, l.Name)
		}
	}
	return names
}
