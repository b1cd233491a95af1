package diagnose

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A firewall that drops packets looks like a host that is down, and one that rejects them looks
// like a stopped daemon. The advice for an unreachable node therefore always mentions the firewall. A
// missing route looks the same, so no message states that a firewall is the cause.

// firewallAdvice returns the advice to open the ports of the given node addresses.
func firewallAdvice(addresses ...string) string {
	return "check that the firewall allows TCP and UDP on " + describePorts(addresses)
}

// suspectFirewall returns the advice for traffic that does not arrive. traffic completes "allow".
func suspectFirewall(traffic string) string {
	return "if a firewall is the cause, allow " + traffic + " (`nft list ruleset`, security groups); " +
		"otherwise check the routes and any NAT"
}

// openPortAdvice returns the advice for a member that the given protocols do not reach.
func openPortAdvice(protocols string, m nodestatus.MemberStatus) string {
	return suspectFirewall(fmt.Sprintf("%s on %s on %s and in front of it",
		protocols, describePorts([]string{m.Address}), m.Name))
}

// udpBlockedMessage describes the evidence that UDP is blocked between this node and the peers.
func udpBlockedMessage(s nodestatus.Status, peers ...nodestatus.MemberStatus) string {
	names := slicesx.Map(peers, func(m nodestatus.MemberStatus) string { return m.Name })
	return s.Node + " reaches " + strings.Join(names, " and ") + " over TCP, but not over UDP"
}

// udpBlockedAdvice returns the advice for udpBlockedMessage. A fault that affects several peers, and
// spares none, is probably on this host.
func udpBlockedAdvice(s nodestatus.Status, peers ...nodestatus.MemberStatus) string {
	where := "on both hosts"
	protocols := "UDP"
	switch {
	case isAlone(s):
		where = "first of all on " + s.Node
		protocols = "TCP and UDP" // this node cannot test incoming connections
	case len(peers) > 1:
		where = "on these hosts"
	}
	addresses := slicesx.Map(peers, func(m nodestatus.MemberStatus) string { return m.Address })
	return suspectFirewall(protocols + " on " + describePorts(addresses) + " in both directions, " + where)
}

// isAlone reports whether the cluster has several other members, and this node receives from none.
func isAlone(s nodestatus.Status) bool {
	return len(s.Members) > 2 && len(unreachableMembers(s)) == len(s.Members)-1
}

// describePorts names the ports of the given node addresses.
func describePorts(addresses []string) string {
	var ports []string
	for _, a := range addresses {
		if ap, err := netip.ParseAddrPort(a); err == nil {
			ports = append(ports, strconv.Itoa(int(ap.Port())))
		}
	}
	if len(ports) == 0 {
		return "the node port"
	}
	slices.Sort(ports)
	return "port " + strings.Join(slices.Compact(ports), " and ")
}

// unreachableLinks returns the addresses of the peers to which the last connection failed.
func unreachableLinks(s nodestatus.Status) (addresses []string) {
	for _, l := range s.Links {
		if l.State != nodestatus.LinkOK {
			addresses = append(addresses, l.Address)
		}
	}
	return addresses
}

// awaitingQuorumFinding explains why a node that belongs to a cluster has had no quorum since it
// started. The node knows its peers only by address, because it cannot apply its log yet.
func awaitingQuorumFinding(s nodestatus.Status) Finding {
	var described []string
	for _, l := range s.Links {
		if l.State != nodestatus.LinkOK && l.Address != s.PreviousWitness {
			described = append(described, l.Address+humanize.Parenthesize(cmp.Or(l.Cause, l.Detail)))
		}
	}
	if len(described) == 0 {
		return newFinding(finding.Quorum, finding.Outage,
			"no quorum since startup: waiting for a leader", s.Formation.Hint)
	}
	return newFinding(finding.Quorum, finding.Outage,
		"no quorum since startup: cannot reach "+humanize.JoinTruncated(described),
		"start quorate on those nodes; if it is running, "+firewallAdvice(unreachableLinks(s)...))
}
