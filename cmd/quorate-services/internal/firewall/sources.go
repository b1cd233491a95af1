package firewall

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
	corev1 "k8s.io/api/core/v1"
	netutils "k8s.io/utils/net"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/nftable"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// sourcesChain is the chain that enforces loadBalancerSourceRanges. Later releases read it by this
// name.
const sourcesChain = "sources"

// A sourceRestriction limits some ports to clients in the given ranges. All are of one IP family.
type sourceRestriction struct {
	ports  map[Port]bool
	ranges []netip.Prefix
}

// sourceRanges returns the ranges of one IP family to which a Service limits its clients. As in
// kube-proxy, a family without ranges is not limited, and the older annotation has no effect.
func sourceRanges(s *corev1.Service, v4 bool) (ranges []netip.Prefix) {
	for _, text := range s.Spec.LoadBalancerSourceRanges {
		// The API server accepts spaces and leading zeros here.
		_, cidr, err := netutils.ParseCIDRSloppy(strings.TrimSpace(text))
		if err != nil {
			continue
		}
		if p, err := netip.ParsePrefix(cidr.String()); err == nil && p.Addr().Is4() == v4 {
			ranges = append(ranges, p)
		}
	}
	return ranges
}

// sourceRestrictions returns the restrictions at the given VIPs in a repeatable order, one for each
// list of ranges. As in kube-proxy, they do not apply to a Service's externalIPs.
func sourceRestrictions(services []*corev1.Service, vips map[netip.Addr]bool) []sourceRestriction {
	byRanges := map[string]sourceRestriction{}
	for _, s := range services {
		for _, a := range service.PublishedAddrs(s) {
			ranges := sourceRanges(s, a.Is4())
			if !vips[a] || len(ranges) == 0 {
				continue
			}
			key := fmt.Sprint(ranges)
			if byRanges[key].ports == nil {
				byRanges[key] = sourceRestriction{map[Port]bool{}, ranges}
			}
			for _, p := range s.Spec.Ports {
				byRanges[key].ports[NewPort(a, p)] = true
			}
		}
	}
	return slicesx.Map(slices.Sorted(maps.Keys(byRanges)), func(key string) sourceRestriction { return byRanges[key] })
}

// sourceRules are the rules that drop new connections from outside a Service's source ranges.
// kube-proxy in iptables mode drops them only after NAT, when a hostPort may have taken them.
//
// All their sets are inline. The rules can therefore be read from the kernel and written back while
// the Services are unknown.
type sourceRules struct {
	rules [][]expr.Any
	sets  []nftable.Set
}

// newSourceRules returns rules that accept the clients of each restriction, and then drop all other
// packets for the restricted ports.
func newSourceRules(all []sourceRestriction) (r sourceRules) {
	for _, f := range tableFamilies {
		restricted := nftable.Keys{}
		for _, restriction := range all {
			ports := f.portKeys(restriction.ports)
			if len(ports) == 0 {
				continue
			}
			maps.Copy(restricted, ports)
			for _, ranges := range nftable.RangeKeys(restriction.ranges) {
				r.addRules(f, ports, ranges, expr.VerdictAccept)
			}
		}
		r.addRules(f, restricted, nil, expr.VerdictDrop)
	}
	return r
}

// addRules adds a verdict for packets to the ports. Unless ranges is nil, the source must be in it.
func (r *sourceRules) addRules(f tableFamily, ports, ranges nftable.Keys, verdict expr.VerdictKind) {
	for chunk := range slices.Chunk(slices.Sorted(maps.Keys(ports)), nftable.MaxInlineKeys) {
		inPorts := r.addSet(nftable.Set{KeyType: f.portType(), Keys: slicesx.Set(chunk)})
		rule := append(f.matchFamily(), f.matchPort(inPorts)...)
		if ranges != nil {
			inRanges := r.addSet(nftable.Set{KeyType: f.addrType, Ranges: true, Keys: ranges})
			rule = append(rule, f.loadSource(), &inRanges)
		}
		r.rules = append(r.rules, append(rule, &expr.Verdict{Kind: verdict}))
	}
}

// addSet adds an inline set, and returns a lookup in it.
func (r *sourceRules) addSet(set nftable.Set) expr.Lookup {
	set.Name = fmt.Sprint("sources", len(r.sets))
	set.Inline = true
	r.sets = append(r.sets, set)
	return expr.Lookup{SourceRegister: 1, SetName: set.Name}
}

// chain returns the chain with the rules. It skips all but new connections to VIPs, and unless
// basic is set, to VIPs on this host. It precedes the chain prerouting, so that a client outside
// the ranges cannot tell whether the Service has endpoints.
func (r sourceRules) chain(basic bool) nftable.Chain {
	chain := nftable.Chain{Name: sourcesChain, Hook: unix.NF_INET_PRE_ROUTING, Priority: beforeDNAT - 1}
	if len(r.rules) == 0 {
		return chain
	}
	skip := func(match ...expr.Any) {
		chain.Rules = append(chain.Rules, append(match, &expr.Verdict{Kind: expr.VerdictAccept}))
	}
	const notNew = expr.CtStateBitINVALID | expr.CtStateBitESTABLISHED |
		expr.CtStateBitRELATED | expr.CtStateBitUNTRACKED
	skip(matchStates(notNew)...)
	for _, f := range tableFamilies {
		notVIP := &expr.Lookup{SourceRegister: 1, SetName: f.vipSet, Invert: true}
		skip(append(f.matchFamily(), f.loadDestination(), notVIP)...)
	}
	if !basic {
		skip(compareToLocal(expr.CmpOpNeq)...)
	}
	chain.Rules = append(chain.Rules, r.rules...)
	return chain
}
