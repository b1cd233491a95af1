package kernel

import (
	"context"
	"net"
	"net/netip"
	"regexp"
	"time"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/moved"
	"github.com/quorate/quorate/vrrpcompat"
)

// This file keeps the API of commit 8e083f1 working for programs written against it. The Kernel
// methods here require the package that now implements them to be linked into the program, and
// otherwise return an error that names the package.

// Acquaint calls lan.LANs.Acquaint.
//
// Deprecated: use lan.Of(k).Acquaint.
func (k *Kernel) Acquaint(link string, with []vipctl.Neighbour) error {
	if moved.LANOf == nil {
		return moved.Missing("Acquaint", "lan")
	}
	return moved.LANOf(k).Acquaint(link, with)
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

// Tell calls lan.LANs.Tell.
//
// Deprecated: use lan.Of(k).Tell.
func (k *Kernel) Tell(link string, tell []vipctl.Telling) error {
	if moved.LANOf == nil {
		return moved.Missing("Tell", "lan")
	}
	return moved.LANOf(k).Tell(link, tell)
}

// Neighbours calls lan.LANs.Neighbours.
//
// Deprecated: use lan.Of(k).Neighbours.
func (k *Kernel) Neighbours(link string) (vipctl.Segment, error) {
	if moved.LANOf == nil {
		return vipctl.Segment{}, moved.Missing("Neighbours", "lan")
	}
	return moved.LANOf(k).Neighbours(link)
}

// Inquire calls lan.LANs.Inquire.
//
// Deprecated: use lan.Of(k).Inquire.
func (k *Kernel) Inquire(ctx context.Context, link string, addr netip.Addr, every time.Duration,
	asked func(time.Time), answered func(time.Time, net.HardwareAddr)) error {
	if moved.LANOf == nil {
		return moved.Missing("Inquire", "lan")
	}
	return moved.LANOf(k).Inquire(ctx, link, addr, every, asked, answered)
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
	return moved.WatchClaims(ctx, k, link, addrs, func(a netip.Addr, mac net.HardwareAddr, dropped int) { heard(Claim{a, mac, dropped}) })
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

// LeftoverVirtualMACs calls vmac.Devices.Leftovers.
//
// Deprecated: use vmac.Of(k).Leftovers.
func (k *Kernel) LeftoverVirtualMACs(tag string) (all []VirtualMAC, err error) {
	if moved.DevicesOf == nil {
		return nil, moved.Missing("LeftoverVirtualMACs", "vmac")
	}
	found, err := moved.DevicesOf(k).Leftovers(tag)
	for _, d := range found {
		all = append(all, VirtualMAC(d))
	}
	return all, err
}

// RaiseVirtualMAC calls vmac.Devices.Raise.
//
// Deprecated: use vmac.Of(k).Raise.
func (k *Kernel) RaiseVirtualMAC(v VirtualMAC) error {
	if moved.DevicesOf == nil {
		return moved.Missing("RaiseVirtualMAC", "vmac")
	}
	return moved.DevicesOf(k).Raise(moved.Device(v))
}

// LowerVirtualMAC calls vmac.Devices.Lower.
//
// Deprecated: use vmac.Of(k).Lower.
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
