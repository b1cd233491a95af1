package keepalived

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file compares the adverts of each imported group with those of keepalived. If either program
// rejects or misses the other's, the two must never run side by side.

// reviewAdverts reports the first such difference of each instance. It must run after setPeers.
func (t *translation) reviewAdverts() {
	for _, g := range t.groups {
		if g.isCompanion {
			continue
		}
		for _, in := range g.origin.instances {
			if in.ID == 0 { // keepalived does not run the instance
				continue
			}
			if reason := cmp.Or(g.advertConflict, t.advertDifference(g, in)); reason != "" {
				t.ruleOutGradualMigration(in, reason)
				break
			}
		}
	}
}

// Operators search the report for these phrases, so no line break may divide them.
const (
	phraseCanBeMaster = "can become master"
	phraseBothMaster  = "both become master"
)

func (t *translation) ruleOutGradualMigration(in *instance, reason string) {
	t.hasAdvertConflict = true
	remedy := "Take the short cut-over, not the gradual migration (" + gradualGuide + ")"
	if t.isStandalone() {
		remedy = "Stop keepalived on all hosts before you start quorate on any"
	}
	t.report(in.stmt, Decision, "%s, so quorate %s while keepalived is. %s, and keep no other router for these "+
		"VIPs, or %s", reason, phraseCanBeMaster, remedy, phraseBothMaster)
}

// advertDifference returns why the instance and g do not accept each other's adverts, or "" if they do.
func (t *translation) advertDifference(g *group, in *instance) string {
	v := g.VRRP
	differs := func(keyword string) string { return keyword + " differs between the nodes" }
	switch {
	case v.ID == 0:
		return "the imported group sends no adverts"
	case v.ID != in.ID:
		return differs("virtual_router_id")
	case v.Version != in.Version:
		return differs("the VRRP version")
	case in.isIPv6() && in.byKeyword["version"].arg(0) == "2":
		return "quorate does not send version 2 over IPv6"
	case v.Version == 2 && v.Interval != in.Interval:
		return differs("advert_int")
	case v.Checksum == fsm.ChecksumPlain && !in.plainChecksum && !in.isIPv6():
		return differs("v3_checksum_as_v2")
	case (len(v.Unicast) > 0) != (len(in.Unicast) > 0):
		return "one node uses unicast and another multicast"
	case !in.listsSameVIPs(g):
		return "quorate's adverts list other addresses than keepalived's, which keepalived before 2.3.3 rejects"
	case len(in.Unicast) > 0:
		return cmp.Or(in.authDifference(v), t.unicastDifference(in))
	}
	return cmp.Or(in.authDifference(v), in.multicastDifference())
}

// listsSameVIPs reports whether g advertises the addresses that keepalived does, in any order.
func (in *instance) listsSameVIPs(g *group) bool {
	sorted := func(all []netip.Addr) []netip.Addr {
		isOtherFamily := func(a netip.Addr) bool { return a.Is6() != in.isIPv6() }
		all = slices.DeleteFunc(slices.Clone(all), isOtherFamily)
		slices.SortFunc(all, netip.Addr.Compare)
		return all
	}
	return slices.Equal(sorted(in.advertised), sorted(g.VRRPAddrs()))
}

func (in *instance) authDifference(v fsm.VRRP) string {
	if hmac := in.stmt.find("auth_hmac"); hmac != nil {
		// Strict mode allows only the mode enforce.
		if hmac.find("mode").arg(0) != "receive-only" || in.strict {
			return "quorate does not support auth_hmac"
		}
	}
	switch {
	case in.usesAH:
		return "quorate does not support auth_type AH"
	case in.isPasswordCut:
		return "quorate cannot send a password that ends inside a multi-byte character"
	case v.Password != in.Password:
		return "auth_pass differs between the nodes"
	}
	return ""
}

func (in *instance) multicastDifference() string {
	standard, global := netip.MustParseAddr("224.0.0.18"), in.global.multicast4
	if in.isIPv6() {
		standard, global = netip.MustParseAddr("ff02::12"), in.global.multicast6
	}
	group, err := netip.ParseAddr(cmp.Or(in.stmt.find("mcast_dst_ip").arg(0), global))
	if err != nil || !group.IsMulticast() || group == standard {
		return "" // keepalived ignores an invalid address
	}
	return fmt.Sprintf("quorate does not use the multicast group %s", group)
}

func (t *translation) unicastDifference(in *instance) string {
	// keepalived's own adverts start with a TTL of 255 only over IPv4, and only by default.
	hasLowerTTL := in.isIPv6() || in.stmt.contains("unicast_ttl")
	checksSource := in.global.checksSource || in.stmt.contains("check_unicast_src")
	for _, p := range in.Unicast {
		if hasLowerTTL && p.MaxTTL != 0 && p.MaxTTL < 255 {
			return "quorate sends adverts with a TTL of 255, which can exceed max_ttl"
		}
		checksSource = checksSource || p.MinTTL != 0 || p.MaxTTL != 0
	}
	if checksSource && t.mayChangeSource(in) {
		return "keepalived checks the source of adverts, and quorate may not send them from unicast_src_ip"
	}
	return ""
}

// mayChangeSource reports whether the instance sets a source address that is not known to be the
// node's own. quorate chooses the source of its adverts itself.
func (t *translation) mayChangeSource(in *instance) bool {
	own, _ := slicesx.Find(t.peers, func(p Peer) bool { return p.Node == in.node.name })
	return in.source.IsValid() && len(in.Unicast) > 0 && in.source != own.Address.Addr()
}
