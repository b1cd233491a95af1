package main

import (
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// rejectHostPorts installs an nftables table that rejects new connections to addrs if they would be
// delivered to the host itself. Service traffic is not affected, because kube-proxy has already
// rewritten its destination to a pod address. If addrs is empty, the table is deleted.
func rejectHostPorts(addrs []netip.Addr) error {
	c := &nftables.Conn{}
	t := &nftables.Table{Name: "quorate-services", Family: nftables.TableFamilyINet}
	c.AddTable(t) // add the table first, because deleting one that does not exist would fail
	c.DelTable(t)
	if len(addrs) == 0 {
		return c.Flush()
	}
	c.AddTable(t)
	chain := c.AddChain(&nftables.Chain{Table: t, Name: "input", Type: nftables.ChainTypeFilter, Hooknum: nftables.ChainHookInput, Priority: nftables.ChainPriorityFilter})
	for _, f := range []struct {
		v4          bool
		family      byte
		set         *nftables.Set
		offset, len uint32 // position of the destination address in the IP header
	}{
		{true, unix.NFPROTO_IPV4, &nftables.Set{Table: t, ID: 1, Name: "ipv4", KeyType: nftables.TypeIPAddr}, 16, 4},
		{false, unix.NFPROTO_IPV6, &nftables.Set{Table: t, ID: 2, Name: "ipv6", KeyType: nftables.TypeIP6Addr}, 24, 16},
	} {
		var all []nftables.SetElement
		for _, a := range addrs {
			if a.Is4() == f.v4 {
				all = append(all, nftables.SetElement{Key: a.AsSlice()})
			}
		}
		err := c.AddSet(f.set, nil)
		// Add the addresses in chunks: netlink limits both the size of a message and the replies to
		// a batch of messages.
		for chunk := range slices.Chunk(all, 500) {
			err = errors.Join(err, c.SetAddElements(f.set, chunk))
		}
		if err != nil {
			return err
		}
		unreachable := expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}
		for protocol, reject := range map[byte]expr.Reject{unix.IPPROTO_TCP: {Type: unix.NFT_REJECT_TCP_RST}, unix.IPPROTO_UDP: unreachable, unix.IPPROTO_SCTP: unreachable} {
			c.AddRule(&nftables.Rule{Table: t, Chain: chain, Exprs: []expr.Any{
				&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
				&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{f.family}},
				&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
				&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{protocol}},
				&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: f.offset, Len: f.len},
				&expr.Lookup{SourceRegister: 1, SetID: f.set.ID, SetName: f.set.Name},
				// Match only new connections: the host's own connections to a Service may use the
				// VIP as their source.
				&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
				&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(expr.CtStateBitNEW), Xor: make([]byte, 4)},
				&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
				&reject,
			}})
		}
	}
	return c.Flush()
}
