package firewall

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// dumpTimeout limits one listing of the tracked connections.
const dumpTimeout = 5 * time.Second

// A natFlow is the original destination of a connection, and where NAT has sent it.
type natFlow struct {
	port   Port
	target netip.AddrPort
}

// listNATFlows calls each for every tracked connection with destination NAT. It does not collect
// them, because a busy node can have a million.
func listNATFlows(each func(id uint32, f natFlow)) error {
	c, err := rtnetlink.Open(unix.NETLINK_NETFILTER)
	if err != nil {
		return err
	}
	header := make([]byte, nl.SizeofNfgenmsg) // AF_UNSPEC selects all families
	request := rtnetlink.DumpRequest(unix.NFNL_SUBSYS_CTNETLINK<<8|nl.IPCTNL_MSG_CT_GET, header)
	err = c.Dump(request, time.Now().Add(dumpTimeout), func(entry []byte) {
		attrs := entry[min(len(entry), nl.SizeofNfgenmsg):]
		protocol, _, dst := parseTuple(rtnetlink.NestedAttr(attrs, nl.CTA_TUPLE_ORIG))
		_, target, _ := parseTuple(rtnetlink.NestedAttr(attrs, nl.CTA_TUPLE_REPLY))
		if id := rtnetlink.NestedAttr(attrs, nl.CTA_ID); len(id) == 4 && target != dst {
			each(binary.BigEndian.Uint32(id), natFlow{Port{dst.Addr(), protocol, dst.Port()}, target})
		}
	})
	return errors.Join(err, c.Close())
}

// parseTuple parses one direction of a tracked connection. It returns zero values if the protocol
// has no ports.
func parseTuple(tuple []byte) (protocol byte, src, dst netip.AddrPort) {
	addrs := rtnetlink.NestedAttr(tuple, nl.CTA_TUPLE_IP)
	ports := rtnetlink.NestedAttr(tuple, nl.CTA_TUPLE_PROTO)
	number := rtnetlink.NestedAttr(ports, nl.CTA_PROTO_NUM)
	srcPort := rtnetlink.NestedAttr(ports, nl.CTA_PROTO_SRC_PORT)
	dstPort := rtnetlink.NestedAttr(ports, nl.CTA_PROTO_DST_PORT)
	if len(number) != 1 || len(srcPort) != 2 || len(dstPort) != 2 {
		return 0, src, dst
	}
	for kind, value := range rtnetlink.Attributes(addrs) {
		a, _ := netip.AddrFromSlice(value)
		switch kind {
		case nl.CTA_IP_V4_SRC, nl.CTA_IP_V6_SRC:
			src = netip.AddrPortFrom(a, binary.BigEndian.Uint16(srcPort))
		case nl.CTA_IP_V4_DST, nl.CTA_IP_V6_DST:
			dst = netip.AddrPortFrom(a, binary.BigEndian.Uint16(dstPort))
		}
	}
	return number[0], src, dst
}
