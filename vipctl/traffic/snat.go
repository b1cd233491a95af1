package traffic

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// TranslatedSource returns the address to which this host's NAT rules rewrite the source of the UDP
// flow from src to dst. It returns the zero Addr if the flow is not translated or not tracked. It
// looks up one conntrack entry, so its cost does not depend on the size of the table.
func TranslatedSource(k *kernel.Kernel, src, dst netip.AddrPort) (translated netip.Addr, _ error) {
	if !hasConntrackEntries(k) {
		return translated, nil
	}
	_, err := withNetlinkConn(k, unix.NETLINK_NETFILTER, func(c *rtnetlink.Conn) (int, error) {
		return 0, c.Dump(udpFlowQuery(src, dst), time.Now().Add(conntrackTimeout), func(entry []byte) {
			if len(entry) < nl.SizeofNfgenmsg {
				return
			}
			// The kernel also finds an entry by its reply direction, if dst sent the first packet.
			if f := parseFlow(entry); f.orig.src == src.Addr() && f.reply.dst != f.orig.src {
				translated = f.reply.dst
			}
		})
	})
	if err != nil && !errors.Is(err, unix.ENOENT) {
		return netip.Addr{}, fmt.Errorf("look up the conntrack entry from %s to %s: %w", src, dst, err)
	}
	return translated, nil
}

// udpFlowQuery returns the request for the conntrack entry of a UDP flow.
func udpFlowQuery(src, dst netip.AddrPort) *rtnetlink.Batch {
	family := byte(unix.AF_INET)
	srcKind := nl.CTA_IP_V4_SRC
	dstKind := nl.CTA_IP_V4_DST
	if src.Addr().Is6() {
		family = unix.AF_INET6
		srcKind = nl.CTA_IP_V6_SRC
		dstKind = nl.CTA_IP_V6_DST
	}
	addrs := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_IP, nil)
	addrs.AddRtAttr(srcKind, src.Addr().AsSlice())
	addrs.AddRtAttr(dstKind, dst.Addr().AsSlice())
	ports := nl.NewRtAttr(unix.NLA_F_NESTED|nl.CTA_TUPLE_PROTO, nil)
	ports.AddRtAttr(nl.CTA_PROTO_NUM, []byte{unix.IPPROTO_UDP})
	ports.AddRtAttr(nl.CTA_PROTO_SRC_PORT, binary.BigEndian.AppendUint16(nil, src.Port()))
	ports.AddRtAttr(nl.CTA_PROTO_DST_PORT, binary.BigEndian.AppendUint16(nil, dst.Port()))

	var b rtnetlink.Batch
	// The acknowledgement marks the end of the reply.
	b.Add(conntrackSubsystem|nl.IPCTNL_MSG_CT_GET, unix.NLM_F_ACK, []byte{family, 0, 0, 0})
	b.Attr(unix.NLA_F_NESTED|nl.CTA_TUPLE_ORIG, slices.Concat(addrs.Serialize(), ports.Serialize()))
	return &b
}
