// Package moved connects the deprecated methods of vipctl/kernel (its API as of commit 8e083f1) to
// the packages that implement them. Those packages import vipctl/kernel, so it cannot call them
// directly. Instead, they register themselves here when they are linked into a program.
package moved

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vrrpcompat"
)

// LAN is the part of lan.LANs that the deprecated methods use.
type LAN interface {
	AddNeighbours(link string, neighbours []vipctl.Neighbour) error
	Announce(link string, addrs []netip.Addr) error
	Ping(ctx context.Context, link string, addr netip.Addr, every time.Duration, asked func(time.Time),
		answered func(time.Time, net.HardwareAddr)) error
	Neighbours(link string) (vipctl.LANSegment, error)
	Probe(ctx context.Context, link string, addrs []netip.Addr, count int,
		gap, wait time.Duration) (netip.Addr, net.HardwareAddr, bool, error)
	AnnounceUnicast(link string, announcements []vipctl.UnicastAnnouncement) error
}

// A Device has the same fields as vmac.Device.
type Device struct {
	Tag    string
	Parent string
	Family vrrpcompat.Family
	VRID   vrrpcompat.VRID
}

// MAC returns the virtual router's MAC address.
func (d Device) MAC() net.HardwareAddr {
	family := byte(1)
	if d.Family == vrrpcompat.IPv6 {
		family = 2
	}
	return net.HardwareAddr{0, 0, 0x5e, 0, family, byte(d.VRID)}
}

// Devices is the part of vmac.Devices that the deprecated methods use. Ensure returns a
// kernel.LinkInfo.
type Devices interface {
	Ensure(Device) (any, error)
	Raise(Device) error
	Lower(Device) error
	Remove(Device) error
	List(tag string) ([]Device, error)
}

// These functions are set by the init functions of the implementing packages, and are nil if the
// package is not linked in. The argument kernel is a *kernel.Kernel.
var (
	LANOf       func(kernel any) LAN
	WatchClaims func(ctx context.Context, kernel any, link string, addrs []netip.Addr,
		onClaim func(netip.Addr, net.HardwareAddr, int)) error
	DevicesOf        func(kernel any) Devices
	ResetConnections func(kernel any, addrs []netip.Addr) (int, error)
)

// Missing returns the error for a call to a deprecated method whose implementing package pkg is not
// linked into the program.
func Missing(method, pkg string) error {
	return fmt.Errorf("kernel.%s is implemented by package vipctl/%s: call it directly, or add to the program: import _ %q",
		method, pkg, "github.com/quorate/quorate/vipctl/"+pkg)
}
