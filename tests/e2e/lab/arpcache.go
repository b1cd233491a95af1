package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// A client that has used a VIP has the previous owner in its ARP cache. Such a client sends no ARP
// requests, and keeps sending to the previous owner until the new owner announces itself.

// gratuitousARPFilter accepts ARP requests and replies whose sender and target IP addresses are
// equal.
var gratuitousARPFilter = []bpf.Instruction{
	bpf.LoadAbsolute{Off: 28, Size: 4}, bpf.TAX{}, bpf.LoadAbsolute{Off: 38, Size: 4},
	bpf.JumpIfX{Cond: bpf.JumpEqual, SkipFalse: 1}, bpf.RetConstant{Val: 64}, bpf.RetConstant{},
}

// An ARPCache models a client's ARP cache, which is updated only by gratuitous ARP.
type ARPCache struct {
	receiver *frameReader
	pending  map[netip.Addr]bool // addresses not announced yet
	oldOwner MAC                 // announcements from this MAC address are ignored
}

// NewARPCache returns the ARP cache of a client on this host that last reached addrs at the MAC
// address oldOwner.
func (h *Host) NewARPCache(addrs []netip.Prefix, oldOwner MAC) (*ARPCache, error) {
	c := &ARPCache{pending: map[netip.Addr]bool{}, oldOwner: oldOwner}
	for _, a := range addrs {
		c.pending[a.Addr()] = true
	}
	filter, err := bpf.Assemble(gratuitousARPFilter)
	if err != nil {
		return nil, err
	}
	err = h.Do(func() error {
		link, err := net.InterfaceByName("eth0")
		if err != nil {
			return err
		}
		conn, err := packet.Listen(link, packet.Raw, unix.ETH_P_ARP, &packet.Config{Filter: filter})
		if err != nil {
			return err
		}
		c.receiver, err = newFrameReader(conn)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("listen for announcements on %s: %w", h.Name, err)
	}
	return c, nil
}

// WaitForAnnouncements waits until a new owner has announced every address, and returns the time of
// the last announcement. The cache cannot be used afterwards.
func (c *ARPCache) WaitForAnnouncements(ctx context.Context) (last Instant, err error) {
	stop := context.AfterFunc(ctx, func() { _ = c.receiver.conn.SetReadDeadline(time.Unix(1, 0)) })
	defer func() {
		stop()
		err = errors.Join(err, c.receiver.conn.Close())
	}()
	for buffer := make([]byte, 128); len(c.pending) > 0; {
		n, at, err := c.receiver.next(buffer)
		if err != nil {
			return last, fmt.Errorf("%d addresses were not announced: %w", len(c.pending), err)
		}
		var f ethernet.Frame
		var pkt arp.Packet
		if f.UnmarshalBinary(buffer[:n]) != nil || pkt.UnmarshalBinary(f.Payload) != nil ||
			MAC(pkt.SenderHardwareAddr) == c.oldOwner {
			continue
		}
		if c.pending[pkt.SenderIP] {
			last = max(last, at)
			delete(c.pending, pkt.SenderIP)
		}
	}
	return last, nil
}
