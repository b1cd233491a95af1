package fence

import (
	"context"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl"
)

// Set is like SetUntil, but takes the CLOCK_BOOTTIME deadline as an election.Instant. It is meant
// for programs that measure their leases with that clock.
//
// Deprecated: use SetUntil. quorate's own instants come from a different clock, and would let a
// VIP's traffic pass for too long.
func (f *Fence) Set(addrs []netip.Addr, until election.Instant) error {
	return f.SetUntil(addrs, vipctl.Boottime(until))
}

// The declarations below forward the names of release 9e9ceb67 to their replacements.

// Deprecated: use [KeepaliveTimeout].
const Greeted = KeepaliveTimeout

// Deprecated: use [InboundDropPeriod].
const Leftover = InboundDropPeriod

// Deprecated: use [ReadDeadlines].
func Look(tag string) (map[netip.Addr]election.Instant, error) { return ReadDeadlines(tag) }

// Deprecated: use [PseudoAddrForMAC].
func OfMAC(mac net.HardwareAddr) netip.Addr { return PseudoAddrForMAC(mac) }

// Deprecated: use [KernelCanRelay].
func KernelRelays() bool { return KernelCanRelay() }

// Deprecated: use [DetectAttachMode].
func Examine() (AttachMode, error) { return DetectAttachMode() }

// Deprecated: use [AttachEvent].
type News = AttachEvent

// Deprecated: use [OtherFence].
type Other = OtherFence

// Deprecated: use [OtherFences].
func Others(tag string) (out []OtherFence, err error) { return OtherFences(tag) }

// Deprecated: use [Uplink].
type Outlet = Uplink

// Deprecated: use [Fence.AttachAll].
func (f *Fence) Cover() (added []string, err error) { return f.AttachAll() }

// Deprecated: use [Fence.Attach].
func (f *Fence) CoverDevice(name string) error { return f.Attach(name) }

// Deprecated: use [Fence.Attached].
func (f *Fence) Covered() ([]string, error) { return f.Attached() }

// Deprecated: use [Fence.ReleaseConns].
func (f *Fence) EndBehind(addr netip.Addr) error { return f.ReleaseConns(addr) }

// Deprecated: use [Fence.RetainConns].
func (f *Fence) KeepBehind(link string, addrs []netip.Addr, until vipctl.Boottime) error {
	return f.RetainConns(link, addrs, until)
}

// Deprecated: use [Fence.HelloSeen].
func (f *Fence) Greeted(device int) bool { return f.HelloSeen(device) }

// Deprecated: use [Fence.SetBlocklist].
func (f *Fence) Guard(addrs []netip.Addr) error { return f.SetBlocklist(addrs) }

// Deprecated: use [Fence.Blocklist].
func (f *Fence) Guarded() ([]netip.Addr, error) { return f.Blocklist() }

// Deprecated: use [Fence.UpdateARPFilter].
func (f *Fence) GuardNewDevices() error { return f.UpdateARPFilter() }

// Deprecated: use [Fence.Monitor].
func (f *Fence) Keep(ctx context.Context, interval time.Duration, notify func(AttachEvent)) error {
	return f.Monitor(ctx, interval, notify)
}

// Deprecated: use [Fence.UplinkFunc].
func (f *Fence) Outlets() (func(device int) bool, error) { return f.UplinkFunc() }

// Deprecated: use [Fence.SetUplinks].
func (f *Fence) SetOutlets(list []Uplink) error { return f.SetUplinks(list) }

// Deprecated: use [Fence.RelayFrame].
func (f *Fence) Parcel(vip netip.Addr, mac net.HardwareAddr, packet []byte) []byte {
	return f.RelayFrame(vip, mac, packet)
}

// Deprecated: use [Fence.CanRelay].
func (f *Fence) Relays() bool { return f.CanRelay() }

// Deprecated: use [Fence.SetRealServerVIPs].
func (f *Fence) Serve(addrs []netip.Addr) error { return f.SetRealServerVIPs(addrs) }

// Deprecated: use [Fence.SetNonClusterLinks].
func (f *Fence) SetElsewhere(places map[vipctl.InterfaceVLAN]bool) error {
	return f.SetNonClusterLinks(places)
}

// Deprecated: use [Fence.RelayConns].
func (f *Fence) Share(link string, addrs []netip.Addr) error { return f.RelayConns(link, addrs) }

// Deprecated: use [Fence.RelayConnsWithTimeout].
func (f *Fence) ShareWaiting(link string, addrs []netip.Addr, wait time.Duration) error {
	return f.RelayConnsWithTimeout(link, addrs, wait)
}

// Deprecated: use [Fence.Deadlines].
func (f *Fence) Entries() (map[netip.Addr]election.Instant, error) { return f.Deadlines() }

// Deprecated: use [AttachMode].
type Kind = AttachMode

// Deprecated: use [Fence.AttachMode].
func (f *Fence) Kind() AttachMode { return f.AttachMode() }

// Deprecated: use [Fence.RelayKeepaliveFrames].
func (f *Fence) Keepalives(vip netip.Addr, mac net.HardwareAddr) ([][]byte, error) {
	return f.RelayKeepaliveFrames(vip, mac)
}
