package fence

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/features"

	"github.com/quorate/quorate/vipctl"
)

// This file controls connection relaying: after a planned move, the previous owner of a VIP can
// keep its open TCP connections. It sends its packets only to the new owner, in a form that no host
// takes for a packet from the VIP. The owner relays these connections in both directions, but only
// before its own deadline. See relay.bpf.h.

// KeepaliveTimeout is how long the owner of a VIP keeps relaying connections after the previous
// owner's last keepalive; see Fence.RelayKeepaliveFrames.
const KeepaliveTimeout = 4 * time.Second

// A relayEntry mirrors struct relay_entry in relay.bpf.h.
type relayEntry struct {
	Until           uint64
	Ifindex         uint32
	PeerMAC         [6]byte
	IsPreviousOwner uint16
	Since           uint32
}

// coarseTime converts t to units of about a quarter of a second, like coarse_time in relay.bpf.h.
func coarseTime(t vipctl.Boottime) uint32 { return uint32(t >> 28 & 0x3fffffff) }

// CanRelay reports whether the kernel can relay connections to a previous owner
// (bpf_redirect_neigh, Linux 5.10).
func (f *Fence) CanRelay() bool { return haveRedirectNeigh() }

// KernelCanRelay is like Fence.CanRelay, but needs no open fence.
func KernelCanRelay() bool { return haveRedirectNeigh() }

var haveRedirectNeigh = sync.OnceValue(func() bool {
	return features.HaveProgramHelper(ebpf.SchedCLS, asm.FnRedirectNeigh) == nil
})

// RelayConns makes this host, the new owner of addrs on the interface named link, relay the packets
// of connections that are still open on the previous owner. Relaying starts once the previous owner
// sends keepalives, and happens only before the lease deadline of addrs. RelayConns takes effect
// with the next SetUntil and lasts until Delete. Attach must have been called for link. RelayConns
// must be called from the same goroutine as SetUntil; see Fence.
//
// previous is the MAC address of the previous owner. Another host's keepalives count only if that
// owner sends none. If previous is nil, the first host to send a keepalive counts as the previous
// owner. This host waits up to wait for the first keepalive, and until then does not reset
// connections that it does not know.
func (f *Fence) RelayConns(link string, addrs []netip.Addr, previous net.HardwareAddr, wait time.Duration) error {
	relay := relayEntry{Until: uint64(Now()) + uint64(max(wait, 0))}
	copy(relay.PeerMAC[:], previous)
	if err := f.putRelayEntries(link, addrs, relay); err != nil {
		return err
	}
	for _, a := range addrs {
		f.relayed[a.As16()] = true
	}
	return nil
}

// stopRelay undoes RelayConns, so that this host stops relaying the previous owner's connections.
// If a VIP has since moved on and this host is now its previous owner, the entry that RetainConns
// wrote for it is kept.
func (f *Fence) stopRelay(keys []addrKey) error {
	for _, k := range keys {
		if !f.relayed[k] {
			continue
		}
		if err := f.deleteRelayEntry(k, false); err != nil {
			return err
		}
		delete(f.relayed, k)
	}
	return nil
}

// RetainConns makes this host, the previous owner of addrs on the interface link, continue its open
// connections through the next owner until the given time. This host learns that owner's MAC
// address from its next announcement of the VIP, or from its reply to a probe; see OwnerMAC. Attach
// must have been called for link.
func (f *Fence) RetainConns(link string, addrs []netip.Addr, until vipctl.Boottime) error {
	return f.putRelayEntries(link, addrs, relayEntry{Until: uint64(until), IsPreviousOwner: 1})
}

func (f *Fence) putRelayEntries(link string, addrs []netip.Addr, relay relayEntry) error {
	keys, err := addrKeys(addrs)
	if err != nil {
		return err
	}
	ifindex, known := f.indexByName.Load(link)
	if !known {
		return fmt.Errorf("keep the open connections of %v: Attach was not called for %s", addrs, link)
	}
	relay.Ifindex = uint32(ifindex.(int))
	relay.Since = coarseTime(Now())
	for _, k := range keys {
		f.putAlias(k, relay.IsPreviousOwner != 0)
	}
	if done, err := batchUpdate(f.maps[relaysMap], keys, relay); err != nil {
		return fmt.Errorf("keep the open connections of %s: %w", addrs[done], err)
	}
	return nil
}

// OwnerMAC returns the MAC address of the owner through which this host, the previous owner of
// addr, sends its packets. It returns nil until that owner has announced addr; see RetainConns.
func (f *Fence) OwnerMAC(addr netip.Addr) net.HardwareAddr {
	var relay relayEntry
	err := f.maps[relaysMap].Lookup(addrKey(addr.As16()), &relay)
	if err != nil || relay.IsPreviousOwner == 0 || relay.PeerMAC == [6]byte{} {
		return nil
	}
	return relay.PeerMAC[:]
}

// ReleaseConns undoes RetainConns for addr: this host, the VIP's previous owner, stops sending the
// packets of its old connections through the new owner. If this host has since become the owner
// again and called RelayConns, the map entry is left unchanged.
func (f *Fence) ReleaseConns(addr netip.Addr) error { return f.deleteRelayEntry(addr.As16(), true) }

// deleteRelayEntry deletes the relay entry of vip, but only if it gives this host the role that
// isPreviousOwner names.
func (f *Fence) deleteRelayEntry(vip addrKey, isPreviousOwner bool) error {
	f.deleteAlias(vip, isPreviousOwner)
	var relay relayEntry
	err := f.maps[relaysMap].Lookup(vip, &relay)
	if err == nil && (relay.IsPreviousOwner != 0) == isPreviousOwner {
		err = f.maps[relaysMap].Delete(vip)
	}
	if err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return fmt.Errorf("forget the open connections of %s: %w", netip.AddrFrom16(vip).Unmap(), err)
	}
	return nil
}

// restoreRelays handles the relay entries of a previous run. It resumes those in which this host is
// the owner. It deletes those in which this host is the previous owner, because they depended on
// the process that has exited.
func (f *Fence) restoreRelays() error {
	entries, err := readMap[relayEntry](f.maps[relaysMap])
	for a, relay := range entries {
		if relay.IsPreviousOwner == 0 {
			f.relayed[a.As16()] = true
			f.putAlias(a.As16(), false) // the previous run may be a release without aliases
		} else {
			err = errors.Join(err, f.ReleaseConns(a))
		}
	}
	return err
}

// relayBit mirrors RELAY_BIT in maps.bpf.h. It is set in a VIP's lease deadline if the VIP's
// previous owner might still have open connections.
const relayBit = 1

// splitRelayed splits addrs into those without and those with connections relayed to a previous
// owner.
func (f *Fence) splitRelayed(addrs []netip.Addr) (plain, relayed []netip.Addr) {
	if len(f.relayed) == 0 {
		return addrs, nil
	}
	for _, a := range addrs {
		if f.relayed[a.As16()] {
			relayed = append(relayed, a)
		} else {
			plain = append(plain, a)
		}
	}
	return plain, relayed
}
