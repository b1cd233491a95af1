package kernel

import (
	"context"
	"net"
	"net/netip"
	"regexp"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/moved"
	"github.com/quorate/quorate/vipctl/rtnetlink"
	"github.com/quorate/quorate/vrrpcompat"
)

// This file keeps the API of commit 8e083f1 working for programs written against it. The Kernel
// methods here require the package that now implements them to be linked into the program, and
// otherwise return an error that names the package.

// Acquaint calls lan.LANs.AddNeighbours.
//
// Deprecated: use lan.Of(k).AddNeighbours.
func (k *Kernel) Acquaint(link string, with []vipctl.Neighbour) error {
	if moved.LANOf == nil {
		return moved.Missing("Acquaint", "lan")
	}
	return moved.LANOf(k).AddNeighbours(link, with)
}

// Announce calls lan.LANs.Announce.
//
// Deprecated: use lan.Of(k).Announce.
func (k *Kernel) Announce(link string, addrs []netip.Addr) error {
	if moved.LANOf == nil {
		return moved.Missing("Announce", "lan")
	}
	return moved.LANOf(k).Announce(link, addrs)
}

// Tell calls lan.LANs.AnnounceUnicast.
//
// Deprecated: use lan.Of(k).AnnounceUnicast.
func (k *Kernel) Tell(link string, tell []vipctl.UnicastAnnouncement) error {
	if moved.LANOf == nil {
		return moved.Missing("Tell", "lan")
	}
	return moved.LANOf(k).AnnounceUnicast(link, tell)
}

// Neighbours calls lan.LANs.Neighbours.
//
// Deprecated: use lan.Of(k).Neighbours.
func (k *Kernel) Neighbours(link string) (vipctl.LANSegment, error) {
	if moved.LANOf == nil {
		return vipctl.LANSegment{}, moved.Missing("Neighbours", "lan")
	}
	return moved.LANOf(k).Neighbours(link)
}

// Inquire calls lan.LANs.Ping.
//
// Deprecated: use lan.Of(k).Ping.
func (k *Kernel) Inquire(ctx context.Context, link string, addr netip.Addr, every time.Duration,
	asked func(time.Time), answered func(time.Time, net.HardwareAddr)) error {
	if moved.LANOf == nil {
		return moved.Missing("Inquire", "lan")
	}
	return moved.LANOf(k).Ping(ctx, link, addr, every, asked, answered)
}

// Probe calls lan.LANs.Probe.
//
// Deprecated: use lan.Of(k).Probe.
func (k *Kernel) Probe(ctx context.Context, link string, addrs []netip.Addr, count int, gap, wait time.Duration) (
	addr netip.Addr, mac net.HardwareAddr, found bool, err error) {
	if moved.LANOf == nil {
		return addr, nil, false, moved.Missing("Probe", "lan")
	}
	return moved.LANOf(k).Probe(ctx, link, addrs, count, gap, wait)
}

// A Claim has the same fields as lan.Claim.
//
// Deprecated: use lan.Claim.
type Claim struct {
	Addr    netip.Addr
	MAC     net.HardwareAddr
	Dropped int
}

// WatchClaims calls lan.LANs.WatchClaims.
//
// Deprecated: use lan.Of(k).WatchClaims.
func (k *Kernel) WatchClaims(ctx context.Context, link string, addrs []netip.Addr, heard func(Claim)) error {
	if moved.WatchClaims == nil {
		return moved.Missing("WatchClaims", "lan")
	}
	return moved.WatchClaims(ctx, k, link, addrs, func(a netip.Addr, mac net.HardwareAddr, dropped int) {
		heard(Claim{a, mac, dropped})
	})
}

// ResetConnections calls traffic.ResetConnections.
//
// Deprecated: use traffic.ResetConnections.
func (k *Kernel) ResetConnections(addrs []netip.Addr) (int, error) {
	if moved.ResetConnections == nil {
		return 0, moved.Missing("ResetConnections", "traffic")
	}
	return moved.ResetConnections(k, addrs)
}

// A VirtualMAC has the same fields as vmac.Device.
//
// Deprecated: use vmac.Device.
type VirtualMAC struct {
	Tag    string
	Parent string
	Family vrrpcompat.Family
	VRID   vrrpcompat.VRID
}

// MAC returns the virtual router's MAC address.
//
// Deprecated: use vmac.Device.
func (v VirtualMAC) MAC() net.HardwareAddr {
	return moved.Device(v).MAC()
}

// String returns the MAC address and the parent interface.
//
// Deprecated: use vmac.Device.
func (v VirtualMAC) String() string { return "virtual MAC " + v.MAC().String() + " on " + v.Parent }

var virtualMACName = regexp.MustCompile(`^qv[46]-[0-9]+-[0-9a-z]+$`)

// IsVirtualMACName is equivalent to vmac.IsName.
//
// Deprecated: use vmac.IsName.
func IsVirtualMACName(name string) bool { return virtualMACName.MatchString(name) }

// EnsureVirtualMAC calls vmac.Devices.Ensure.
//
// Deprecated: use vmac.Of(k).Ensure.
func (k *Kernel) EnsureVirtualMAC(v VirtualMAC) (LinkInfo, error) {
	if moved.DevicesOf == nil {
		return LinkInfo{}, moved.Missing("EnsureVirtualMAC", "vmac")
	}
	l, err := moved.DevicesOf(k).Ensure(moved.Device(v))
	if err != nil {
		return LinkInfo{}, err
	}
	return l.(LinkInfo), nil
}

// LeftoverVirtualMACs calls vmac.Devices.List.
//
// Deprecated: use vmac.Of(k).List.
func (k *Kernel) LeftoverVirtualMACs(tag string) (all []VirtualMAC, err error) {
	if moved.DevicesOf == nil {
		return nil, moved.Missing("LeftoverVirtualMACs", "vmac")
	}
	found, err := moved.DevicesOf(k).List(tag)
	for _, d := range found {
		all = append(all, VirtualMAC(d))
	}
	return all, err
}

// RaiseVirtualMAC calls vmac.Devices.SetUp.
//
// Deprecated: use vmac.Of(k).SetUp.
func (k *Kernel) RaiseVirtualMAC(v VirtualMAC) error {
	if moved.DevicesOf == nil {
		return moved.Missing("RaiseVirtualMAC", "vmac")
	}
	return moved.DevicesOf(k).Raise(moved.Device(v))
}

// LowerVirtualMAC calls vmac.Devices.SetDown.
//
// Deprecated: use vmac.Of(k).SetDown.
func (k *Kernel) LowerVirtualMAC(v VirtualMAC) error {
	if moved.DevicesOf == nil {
		return moved.Missing("LowerVirtualMAC", "vmac")
	}
	return moved.DevicesOf(k).Lower(moved.Device(v))
}

// RemoveVirtualMAC calls vmac.Devices.Remove.
//
// Deprecated: use vmac.Of(k).Remove.
func (k *Kernel) RemoveVirtualMAC(v VirtualMAC) error {
	if moved.DevicesOf == nil {
		return moved.Missing("RemoveVirtualMAC", "vmac")
	}
	return moved.DevicesOf(k).Remove(moved.Device(v))
}

// Address is an alias for vipctl.Address.
//
// Deprecated: use vipctl.Address.
type Address = vipctl.Address

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [RetainedLabelSuffix].
const Kept = RetainedLabelSuffix

// Deprecated: use [VirtualMACAliasPrefix].
const VirtualMark = VirtualMACAliasPrefix

// Deprecated: use [RepliesToLoopbackARP].
func AnswersForLoopback() bool { return RepliesToLoopbackARP() }

// Deprecated: use [FrameAge].
func Since(control []byte) time.Duration { return FrameAge(control) }

// Deprecated: use [InterfaceAddress].
type Found = InterfaceAddress

// Deprecated: use [PacketSocket].
type Frames = PacketSocket

// Deprecated: use [PacketSocket.Receive].
func (ps PacketSocket) Hear(ctx context.Context, handle func(at time.Time, frame []byte) error) error {
	return ps.Receive(ctx, handle)
}

// Deprecated: use [PacketSocket.EnableTimestamps].
func (ps PacketSocket) Stamp() error { return ps.EnableTimestamps() }

// Deprecated: use [Uplink].
type Outlet = Uplink

// Deprecated: use [Snapshot].
type View = Snapshot

// Deprecated: use [Kernel.Dump].
func (k *Kernel) Ask(list *rtnetlink.Batch, fn func(entry []byte)) error { return k.Dump(list, fn) }

// Deprecated: use [Kernel.RouteInterface].
func (k *Kernel) DeviceTo(addr netip.Addr) (int, bool) { return k.RouteInterface(addr) }

// Deprecated: use [Kernel.UnmanagedAddresses].
func (k *Kernel) Foreign(match func(netip.Addr) bool) ([]InterfaceAddress, error) {
	return k.UnmanagedAddresses(match)
}

// Deprecated: use [Kernel.SetOtherDaemonsFunc].
func (k *Kernel) HeldByOthers(addrs func() map[netip.Addr]bool) { k.SetOtherDaemonsFunc(addrs) }

// Deprecated: use [Kernel.InNamespace].
func (k *Kernel) In(f func() error) error { return k.InNamespace(f) }

// Deprecated: use [Kernel.ManagedAddresses].
func (k *Kernel) Leftovers(match func(netip.Addr) bool) ([]InterfaceAddress, error) {
	return k.ManagedAddresses(match)
}

// Deprecated: use [Kernel.RemoveManagedAddresses].
func (k *Kernel) RemoveLeftovers(addrs []netip.Addr) (removed []InterfaceAddress, err error) {
	return k.RemoveManagedAddresses(addrs)
}

// Deprecated: use [Kernel.SetLinkLocalScope].
func (k *Kernel) LinkLocalOn(linksByAddr func() map[netip.Addr][]string, helloSeen func(device int) bool) {
	k.SetLinkLocalScope(linksByAddr, helloSeen)
}

// Deprecated: use [Kernel.Snapshot].
func (k *Kernel) Look() (*Snapshot, error) { return k.Snapshot() }

// Deprecated: use [Kernel.LoopbackARPBehaviour].
func (k *Kernel) LoopbackOnLAN() (answers, asks bool, err error) { return k.LoopbackARPBehaviour() }

// Deprecated: use [Kernel.Uplinks].
func (k *Kernel) Outlets(vips []netip.Addr, names []string) ([]Uplink, error) {
	return k.Uplinks(vips, names)
}

// Deprecated: use [Kernel.AddRoutes].
func (k *Kernel) PutRoutes(routes []fsm.Route, addrs []vipctl.Address) error {
	return k.AddRoutes(routes, addrs)
}

// Deprecated: use [Kernel.AddRules].
func (k *Kernel) PutRules(rules []fsm.Rule) error { return k.AddRules(rules) }

// Deprecated: use [Kernel.RemoveRoutes].
func (k *Kernel) TakeRoutes(routes []fsm.Route) error { return k.RemoveRoutes(routes) }

// Deprecated: use [Kernel.RemoveRules].
func (k *Kernel) TakeRules(rules []fsm.Rule) error { return k.RemoveRules(rules) }

// Deprecated: use [Kernel.SetSysctl].
func (k *Kernel) Set(version, device, name, value string) error {
	return k.SetSysctl(version, device, name, value)
}

// Deprecated: use [Kernel.Sysctl].
func (k *Kernel) Setting(version, device, name string) (value string, err error) {
	return k.Sysctl(version, device, name)
}

// Deprecated: use [Kernel.SetVIPFunc].
func (k *Kernel) Virtual(isVIP func(netip.Addr) bool) { k.SetVIPFunc(isVIP) }

// Deprecated: use [Snapshot.NonClusterLinks].
func (s *Snapshot) Elsewhere() (map[vipctl.InterfaceVLAN]bool, error) { return s.NonClusterLinks() }

// Deprecated: use [Snapshot.UnmanagedAddrs].
func (s *Snapshot) Foreign() []netip.Addr { return s.UnmanagedAddrs() }

// Deprecated: use [Snapshot.SawVIPOnNonClusterLink].
func (s *Snapshot) OnOtherLinks() bool { return s.SawVIPOnNonClusterLink() }

// Deprecated: use [Snapshot.FindUnmanaged].
func (s *Snapshot) Others(match func(netip.Addr) bool) ([]InterfaceAddress, error) {
	return s.FindUnmanaged(match)
}

// Deprecated: use [Snapshot.UnwantedAddresses].
func (s *Snapshot) Strays(candidates []netip.Addr, want []vipctl.Address) ([]InterfaceAddress, error) {
	return s.UnwantedAddresses(candidates, want)
}

// Deprecated: use [InterfaceSubnet].
type Network = InterfaceSubnet

// Deprecated: use [MissingResources].
type Difference = MissingResources

// Deprecated: use [Snapshot.FindMissing].
func (s *Snapshot) Audit(addrs []vipctl.Address, routes []fsm.Route, rules []fsm.Rule) (MissingResources, error) {
	return s.FindMissing(addrs, routes, rules)
}

// Deprecated: use [SupportsAddressProtocol].
func MarksAddresses() bool { return SupportsAddressProtocol() }
