package firewall

import (
	"encoding/binary"
	"errors"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/nftable"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// beforeDNAT is a chain priority between connection tracking (-200), which also reassembles
	// fragments, and destination NAT (-100).
	beforeDNAT = -110
	// registerLen is the size to which nftables pads each field of a concatenated key, in bytes.
	registerLen = 4
)

// A tableFamily describes the sets and rules for IPv4 or IPv6 in the table of the inet family.
type tableFamily struct {
	vipSet, portSet string // later releases read the sets by these names
	idleSet         string // the open ports whose Services have no endpoints; see IdleGuard
	nfproto         byte
	addrType        nftables.SetDatatype
	addrOffset      uint32 // of the destination address in the IP header
}

var tableFamilies = []tableFamily{
	{"ipv4", "ipv4-ports", "ipv4-no-endpoints", unix.NFPROTO_IPV4, nftables.TypeIPAddr, 16},
	{"ipv6", "ipv6-ports", "ipv6-no-endpoints", unix.NFPROTO_IPV6, nftables.TypeIP6Addr, 24},
}

func (f tableFamily) contains(a netip.Addr) bool { return a.BitLen() == 8*int(f.addrType.Bytes) }

// key returns p as an element of a set of type address . inet_proto . inet_service.
func (p Port) key() []byte {
	var fields [2 * registerLen]byte
	fields[0] = p.protocol
	binary.BigEndian.PutUint16(fields[registerLen:], p.port)
	return append(p.vip.AsSlice(), fields[:]...)
}

// parsePortKey is the inverse of Port.key.
func parsePortKey(key []byte) (p Port, ok bool) {
	addrLen := max(len(key)-2*registerLen, 0)
	vip, ok := netip.AddrFromSlice(key[:addrLen])
	if !ok {
		return Port{}, false
	}
	return Port{vip, key[addrLen], binary.BigEndian.Uint16(key[addrLen+registerLen:])}, true
}

// readPortRules returns the rules that an earlier run of this program left in the kernel.
func readPortRules(table *nftable.Table) (r portRules, err error) {
	r.open = map[Port]bool{}
	for _, f := range tableFamilies {
		vips, vipsErr := table.ReadKeys(f.vipSet)
		ports, portsErr := table.ReadKeys(f.portSet)
		if err := errors.Join(vipsErr, portsErr); err != nil {
			return portRules{}, err
		}
		for key := range vips {
			if a, ok := netip.AddrFromSlice([]byte(key)); ok {
				r.vips = append(r.vips, a)
			}
		}
		r.hostPortsOnly = r.hostPortsOnly || vips != nil && ports == nil
		for key := range ports {
			if p, ok := parsePortKey([]byte(key)); ok {
				r.open[p] = true
			}
		}
	}
	slices.SortFunc(r.vips, netip.Addr.Compare)
	if len(r.vips) > 0 {
		r.sources.rules, r.sources.sets, err = table.ReadInlineRules(sourcesChain)
	}
	return r, err
}

// content returns the table of the inet family, or nil if there are no VIPs.
//
// The chain prerouting rejects new connections to closed and idle ports, before the NAT rule of a
// NodePort or hostPort can forward them. It applies only while the VIP is on this host, so that the
// owner alone decides. The chain input rejects those that are then delivered to the host itself,
// as happens at an open port for which kube-proxy has no rule yet. For the third chain, see
// sourceRules.
//
// If basic is set, prerouting needs fewer kernel features: it drops, wherever the VIP is.
func (r portRules) content(basic bool) *nftable.Content {
	if len(r.vips) == 0 {
		return nil
	}
	input := nftable.Chain{Name: "input", Hook: unix.NF_INET_LOCAL_IN}
	prerouting := nftable.Chain{Name: "prerouting", Hook: unix.NF_INET_PRE_ROUTING, Priority: beforeDNAT}
	var vipSets, portSets []nftable.Set
	for _, f := range tableFamilies {
		vips := nftable.KeysOf(slicesx.Filter(r.vips, f.contains), netip.Addr.AsSlice)
		vipSets = append(vipSets, nftable.Set{Name: f.vipSet, KeyType: f.addrType, Keys: vips})
		portSets = append(portSets,
			nftable.Set{Name: f.portSet, KeyType: f.portType(), Keys: f.portKeys(r.open)},
			nftable.Set{Name: f.idleSet, KeyType: f.portType(), Leased: true})
		closed := expr.Lookup{SourceRegister: 1, SetName: f.portSet, Invert: true}
		idle := expr.Lookup{SourceRegister: 1, SetName: f.idleSet}
		for _, protocol := range slices.Sorted(maps.Values(protocolNumbers)) {
			input.Rules = append(input.Rules, append(f.matchNewConnection(protocol), rejectFor(protocol)))
			prerouting.Rules = append(prerouting.Rules,
				f.refusePorts(protocol, closed, basic), f.refusePorts(protocol, idle, basic))
		}
	}
	if r.hostPortsOnly {
		return &nftable.Content{Sets: vipSets, Chains: []nftable.Chain{input}}
	}
	return &nftable.Content{
		Sets:   slices.Concat(vipSets, portSets, r.sources.sets),
		Chains: []nftable.Chain{input, prerouting, r.sources.chain(basic)},
	}
}

// portType returns the type of the family's sets of ports.
func (f tableFamily) portType() nftables.SetDatatype {
	return nftables.MustConcatSetType(f.addrType, nftables.TypeInetProto, nftables.TypeInetService)
}

// portKeys returns the keys of those ports that belong to the family.
func (f tableFamily) portKeys(ports map[Port]bool) nftable.Keys {
	keys := nftable.Keys{}
	for p := range ports {
		if f.contains(p.vip) {
			keys[string(p.key())] = true
		}
	}
	return keys
}

// refusePorts returns a rule for the chain prerouting that refuses the ports which match a lookup.
func (f tableFamily) refusePorts(protocol byte, ports expr.Lookup, basic bool) []expr.Any {
	rule := append(f.matchNewConnection(protocol), f.matchPort(ports)...)
	if basic {
		return append(rule, &expr.Verdict{Kind: expr.VerdictDrop})
	}
	rule = append(rule, compareToLocal(expr.CmpOpEq)...)
	return append(rule, rejectFor(protocol))
}

// compareToLocal compares the type of a packet's destination to that of this host's addresses.
func compareToLocal(op expr.CmpOp) []expr.Any {
	return []expr.Any{
		&expr.Fib{Register: 1, FlagDADDR: true, ResultADDRTYPE: true},
		&expr.Cmp{Op: op, Register: 1, Data: binaryutil.NativeEndian.PutUint32(unix.RTN_LOCAL)},
	}
}

func (f tableFamily) matchFamily() []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{f.nfproto}},
	}
}

// matchNewConnection matches packets that start a connection to a VIP. Other packets must pass,
// because outgoing connections may have a VIP as their source.
func (f tableFamily) matchNewConnection(protocol byte) []expr.Any {
	hasProtocol := []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{protocol}},
	}
	toVIP := []expr.Any{f.loadDestination(), &expr.Lookup{SourceRegister: 1, SetName: f.vipSet}}
	return slices.Concat(f.matchFamily(), hasProtocol, matchStates(expr.CtStateBitNEW), toVIP)
}

// matchStates matches packets that are in one of the given connection tracking states.
func matchStates(bits uint32) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
		nftable.Bitwise(bits, 0),
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)},
	}
}

// matchPort looks up the destination address, protocol and port of a packet in a set of ports.
func (f tableFamily) matchPort(lookup expr.Lookup) []expr.Any {
	const portOffset = 2 // of the destination port in TCP, UDP and SCTP headers
	protocolRegister := nftable.Register(f.addrType.Bytes)
	portRegister := nftable.Register(f.addrType.Bytes + registerLen)
	return []expr.Any{
		f.loadDestination(),
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: protocolRegister},
		&expr.Payload{DestRegister: portRegister, Base: expr.PayloadBaseTransportHeader, Offset: portOffset, Len: 2},
		&lookup,
	}
}

func (f tableFamily) loadDestination() expr.Any { return f.loadAddr(f.addrOffset) }

// loadSource loads the source address, which precedes the destination in both IP headers.
func (f tableFamily) loadSource() expr.Any { return f.loadAddr(f.addrOffset - f.addrType.Bytes) }

func (f tableFamily) loadAddr(offset uint32) expr.Any {
	return &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: f.addrType.Bytes}
}

func rejectFor(protocol byte) expr.Any {
	if protocol == unix.IPPROTO_TCP {
		return &expr.Reject{Type: unix.NFT_REJECT_TCP_RST}
	}
	return &expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_PORT_UNREACH}
}
