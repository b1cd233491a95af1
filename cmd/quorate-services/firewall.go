package main

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// firewallTable is the name of this program's nftables tables in the inet and arp families.
const firewallTable = "quorate-services"

// A firewall maintains this host's nftables rules for the Services' VIPs. The rules stay in place
// when this program exits, for example during an upgrade.
type firewall struct {
	// What was last written, and when. The tables are also rewritten periodically, because a reload
	// of the host's firewall may have deleted them.
	protected                  []netip.Addr
	confined                   map[netip.Addr][]string
	protectedTime, confineTime time.Time
}

// sync protects the host's own ports at the VIPs of groups, and confines ARP for those VIPs to the
// interfaces that their advertisements name. If interfaces is nil, the ARP rules are left alone.
func (f *firewall) sync(groups []nodestatus.VIPStatus, interfaces map[netip.Addr]vipInterfaces) error {
	addrs, err := selectProtected(groups, f.protected, hostAddrs)
	if err != nil {
		return fmt.Errorf("list the addresses of this host: %w", err)
	}
	if !slices.Equal(addrs, f.protected) || time.Since(f.protectedTime) > retryInterval {
		if err := rejectHostPorts(addrs); err != nil {
			return fmt.Errorf("cannot block the host's own ports at the VIPs: write nftables table inet %s: %w",
				firewallTable, err)
		}
		f.protected = addrs
		f.protectedTime = time.Now()
	}
	if interfaces == nil {
		return nil
	}
	confined := map[netip.Addr][]string{}
	for _, a := range addrs {
		if allowed := interfaces[a].ARP; a.Is4() && len(allowed) > 0 {
			confined[a] = allowed
		}
	}
	if maps.EqualFunc(confined, f.confined, slices.Equal) && time.Since(f.confineTime) < retryInterval {
		return nil
	}
	if err := confineARP(confined); err != nil {
		return fmt.Errorf("cannot confine the VIPs to their interfaces: write nftables table arp %s: %w",
			firewallTable, err)
	}
	f.confined = confined
	f.confineTime = time.Now()
	return nil
}

// selectProtected returns the VIPs of groups that get firewall rules. It omits a VIP that no node
// serves and that this host has for another reason, such as the control plane's VIP. The daemon is
// about to refuse such a VIP, and rules for it would cut off its real user in the meantime.
func selectProtected(
	groups []nodestatus.VIPStatus, previous []netip.Addr, listLocal func() (map[netip.Addr]bool, error),
) (out []netip.Addr, err error) {
	known := slicesx.Set(previous)
	var local map[netip.Addr]bool
	for _, v := range groups {
		for _, a := range groupAddrs(v) {
			proven := known[a] || v.Open
			if !proven && local == nil {
				if local, err = listLocal(); err != nil {
					return nil, err
				}
			}
			if proven || !local[a] {
				out = append(out, a)
			}
		}
	}
	return out, nil
}

// hostAddrs returns the addresses on all interfaces of this host.
func hostAddrs() (map[netip.Addr]bool, error) {
	all, err := net.InterfaceAddrs()
	out := map[netip.Addr]bool{}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out[p.Addr()] = true
		}
	}
	return out, err
}

// rejectHostPorts installs an nftables table that rejects new connections to addrs if they would be
// delivered to the host itself. Service traffic is not affected, because kube-proxy has already
// rewritten its destination to a pod address. If addrs is empty, the table is deleted.
func rejectHostPorts(addrs []netip.Addr) error {
	c := &nftables.Conn{}
	t := &nftables.Table{Name: firewallTable, Family: nftables.TableFamilyINet}
	c.AddTable(t) // add the table first, because deleting one that does not exist would fail
	c.DelTable(t)
	if len(addrs) == 0 {
		return c.Flush()
	}
	c.AddTable(t)
	chain := c.AddChain(&nftables.Chain{
		Table:    t,
		Name:     "input",
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookInput,
		Priority: nftables.ChainPriorityFilter,
	})
	for _, f := range []struct {
		v4          bool
		family      byte
		set         *nftables.Set
		offset, len uint32 // position of the destination address in the IP header
	}{
		{true, unix.NFPROTO_IPV4, &nftables.Set{Table: t, ID: 1, Name: "ipv4", KeyType: nftables.TypeIPAddr}, 16, 4},
		{false, unix.NFPROTO_IPV6, &nftables.Set{Table: t, ID: 2, Name: "ipv6", KeyType: nftables.TypeIP6Addr}, 24, 16},
	} {
		otherFamily := func(a netip.Addr) bool { return a.Is4() != f.v4 }
		if err := addSet(c, f.set, slices.DeleteFunc(slices.Clone(addrs), otherFamily)); err != nil {
			return err
		}
		unreachable := expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}
		for protocol, reject := range map[byte]expr.Reject{
			unix.IPPROTO_TCP:  {Type: unix.NFT_REJECT_TCP_RST},
			unix.IPPROTO_UDP:  unreachable,
			unix.IPPROTO_SCTP: unreachable,
		} {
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
				&expr.Bitwise{
					SourceRegister: 1,
					DestRegister:   1,
					Len:            4,
					Mask:           binaryutil.NativeEndian.PutUint32(expr.CtStateBitNEW),
					Xor:            make([]byte, 4),
				},
				&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
				&reject,
			}})
		}
	}
	return c.Flush()
}

// addSet adds a set with the given addresses to the batch.
func addSet(c *nftables.Conn, set *nftables.Set, addrs []netip.Addr) error {
	err := c.AddSet(set, nil)
	// Add the addresses in chunks: netlink limits both the size of a message and the replies to a
	// batch of messages.
	for chunk := range slices.Chunk(addrs, 500) {
		elements := slicesx.Map(chunk, func(a netip.Addr) nftables.SetElement {
			return nftables.SetElement{Key: a.AsSlice()}
		})
		err = errors.Join(err, c.SetAddElements(set, elements))
	}
	return err
}

// confineARP installs an nftables table that drops ARP packets for each of the IPv4 addresses,
// unless they arrive on one of the interfaces listed for it. Linux would otherwise reply on every
// interface. IPv6 needs no rules, because Neighbor Discovery is answered only on the interface that
// has the address. If allowed is empty, the table is deleted.
func confineARP(allowed map[netip.Addr][]string) error {
	c := &nftables.Conn{}
	t := &nftables.Table{Name: firewallTable, Family: nftables.TableFamilyARP}
	if len(allowed) == 0 {
		c.DelTable(t)
		// The table may not exist, and the kernel may lack the arp family altogether.
		if err := c.Flush(); !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EOPNOTSUPP) &&
			!errors.Is(err, unix.EAFNOSUPPORT) {
			return err
		}
		return nil
	}
	c.AddTable(t) // add the table first, because deleting one that does not exist would fail
	c.DelTable(t)
	c.AddTable(t)
	const (
		arpInput     = 0  // NF_ARP_IN
		targetOffset = 24 // of the target IPv4 address on Ethernet (RFC 826)
	)
	chain := c.AddChain(&nftables.Chain{
		Table:    t,
		Name:     "input",
		Type:     nftables.ChainTypeFilter,
		Hooknum:  nftables.ChainHookRef(arpInput),
		Priority: nftables.ChainPriorityFilter,
	})
	// Addresses with the same interfaces share a set and a rule. Interface names contain no spaces.
	byInterfaces := map[string][]netip.Addr{}
	for a, names := range allowed {
		key := strings.Join(names, " ")
		byInterfaces[key] = append(byInterfaces[key], a)
	}
	for i, key := range slices.Sorted(maps.Keys(byInterfaces)) {
		set := &nftables.Set{Table: t, ID: uint32(i + 1), Name: fmt.Sprint("vips", i+1), KeyType: nftables.TypeIPAddr}
		if err := addSet(c, set, byInterfaces[key]); err != nil {
			return err
		}
		exprs := []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: targetOffset, Len: 4},
			&expr.Lookup{SourceRegister: 1, SetID: set.ID, SetName: set.Name},
			&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		}
		for name := range strings.FieldsSeq(key) {
			padded := make([]byte, unix.IFNAMSIZ)
			copy(padded, name)
			exprs = append(exprs, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: padded})
		}
		c.AddRule(&nftables.Rule{Table: t, Chain: chain, Exprs: append(exprs, &expr.Verdict{Kind: expr.VerdictDrop})})
	}
	return c.Flush()
}
