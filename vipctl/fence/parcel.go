package fence

import (
	"net"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/internal/tcpsegment"
)

// This file builds the frames that the previous owner of a VIP sends to the current owner from user
// space. They are already encapsulated, so they are harmless even on an interface without a fence.

// EtherTypes; etherTypeParcel is ETHER_TYPE_PARCEL in frame.bpf.h.
var (
	etherTypeIPv4   = []byte{0x08, 0x00}
	etherTypeIPv6   = []byte{0x86, 0xdd}
	etherTypeParcel = []byte{0x88, 0xb6}
)

const ethernetHeaderLen = 14

// RelayFrame returns a frame with the source address mac that asks the owner of vip to send an
// IP packet from vip on behalf of this host, the previous owner. It returns nil if OwnerMAC returns
// nil.
func (f *Fence) RelayFrame(vip netip.Addr, mac net.HardwareAddr, packet []byte) []byte {
	owner := f.OwnerMAC(vip)
	if owner == nil {
		return nil
	}
	return slices.Concat([]byte(owner), mac, etherTypeParcel, packet)
}

// RelayKeepaliveFrames returns the frames, with the source address mac, that the previous owner of
// vip must send more often than every KeepaliveTimeout for the owner to keep relaying. It returns
// none if OwnerMAC returns nil.
//
// The first frame is an announcement of vip, encapsulated as by RelayFrame. The second probes
// whether the owner receives and restores aliased packets (see relay.bpf.h). It is a TCP reset, to
// which a host that does not restore it sends no reply.
func (f *Fence) RelayKeepaliveFrames(vip netip.Addr, mac net.HardwareAddr) ([][]byte, error) {
	owner := f.OwnerMAC(vip)
	if owner == nil {
		return nil, nil
	}
	announcement, err := vipctl.GratuitousARP(vip, mac, vipctl.ARPRequest)
	etherType := etherTypeIPv4
	if vip.Is6() {
		announcement, err = vipctl.UnsolicitedNA(vip, mac, false, vipctl.AllNodes)
		etherType = etherTypeIPv6
	}
	if err != nil {
		return nil, err
	}
	probe := tcpsegment.Header{
		From:  netip.AddrPortFrom(protocol.RelayAlias(vip), 0),
		To:    netip.AddrPortFrom(vip, 0),
		Flags: tcpsegment.RST,
	}
	return [][]byte{
		slices.Concat([]byte(owner), mac, etherTypeParcel, announcement[ethernetHeaderLen:]),
		slices.Concat([]byte(owner), mac, etherType, probe.Packet()),
	}, nil
}
