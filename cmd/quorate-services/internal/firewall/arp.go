package firewall

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/nftable"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// arpContent returns a table that drops ARP packets for each of the IPv4 addresses, unless they
// arrive on one of the interfaces listed for it. Linux would otherwise reply on every interface.
// IPv6 needs no rules, because Neighbor Discovery is answered only on the interface that has the
// address. If allowed is empty, arpContent returns nil.
func arpContent(allowed map[netip.Addr][]string) *nftable.Content {
	const (
		arpInput     = 0  // NF_ARP_IN
		targetOffset = 24 // of the target IPv4 address on Ethernet (RFC 826)
	)
	if len(allowed) == 0 {
		return nil
	}
	// Addresses with the same interfaces share a set and a rule. Interface names contain no spaces.
	byInterfaces := map[string][]netip.Addr{}
	for a, names := range allowed {
		key := strings.Join(names, " ")
		byInterfaces[key] = append(byInterfaces[key], a)
	}
	var sets []nftable.Set
	input := nftable.Chain{Name: "input", Hook: arpInput}
	for i, key := range slices.Sorted(maps.Keys(byInterfaces)) {
		keys := nftable.KeysOf(byInterfaces[key], netip.Addr.AsSlice)
		vips := nftable.Set{Name: fmt.Sprint("vips", i+1), KeyType: nftables.TypeIPAddr, Keys: keys}
		sets = append(sets, vips)
		rule := []expr.Any{
			&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: targetOffset, Len: 4},
			&expr.Lookup{SourceRegister: 1, SetName: vips.Name},
		}
		names, indexes := splitInterfaces(strings.Fields(key))
		for _, name := range names {
			rule = append(rule, inputNameIsNot(name)...)
		}
		if len(indexes) > 0 {
			interfaces := nftable.InterfaceSet(fmt.Sprint("interfaces", i+1), indexes)
			sets = append(sets, interfaces)
			rule = append(rule, nftable.InterfaceNotIn(expr.MetaKeyIIF, interfaces.Name)...)
		}
		input.Rules = append(input.Rules, append(rule, &expr.Verdict{Kind: expr.VerdictDrop}))
	}
	return &nftable.Content{Sets: sets, Chains: []nftable.Chain{input}}
}

// splitInterfaces returns the names that survive in a saved ruleset, and the indexes of the
// existing interfaces with other names. nft cannot load a name that is too long or contains a
// quote, and gives asterisks and backslashes a special meaning.
func splitInterfaces(all []string) (names []string, indexes []int) {
	for _, name := range all {
		if len(name) < unix.IFNAMSIZ && !strings.ContainsAny(name, `"*\`) {
			names = append(names, name)
		} else if index, err := rtnetlink.IndexByPrimaryName(name); err == nil {
			indexes = append(indexes, index)
		}
	}
	return names, indexes
}

func inputNameIsNot(name string) []expr.Any {
	padded := make([]byte, unix.IFNAMSIZ)
	copy(padded, name)
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: padded},
	}
}
