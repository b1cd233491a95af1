package diagnose

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vrrpcompat"
)

// checkLAN looks for hosts outside the cluster that claim a VIP or use one of the cluster's virtual
// router IDs.
func (e *evaluator) checkLAN() {
	own := map[string]bool{}
	for _, f := range e.facts {
		for _, d := range f.Interfaces {
			own[d.MAC] = true
		}
		for _, mac := range f.Host.MACs {
			own[mac] = true
		}
	}
	type foreign struct{ address, mac string }
	seen := map[foreign]bool{}
	for _, f := range e.facts {
		host := hostEvaluator{evaluator: e, Facts: f}
		host.countLANChecks()
		usesVRRP := slices.ContainsFunc(f.Interfaces, doctor.Interface.UsesVRRP)
		for _, c := range f.Claims {
			if own[c.MAC] || usesVRRP && isVirtualMAC(c.MAC) {
				continue
			}
			if e.isMigrationPeerClaim(c) {
				e.refuted[finding.DuplicateAddress] = true
			} else if key := (foreign{c.Address, c.MAC}); !seen[key] {
				seen[key] = true
				host.forInterface(c.Interface).reportClaim(c)
			}
		}
		if c := f.NodeAddressClaim; c != nil {
			host.forInterface(c.Interface).reportNodeAddressClaim(*c)
		}
		for _, r := range f.ForeignRouters {
			host.forInterface(r.Interface).checkForeignRouter(r)
		}
	}
}

// countLANChecks records on which interfaces the node has looked for other hosts and routers.
func (e hostEvaluator) countLANChecks() {
	for _, d := range e.Interfaces {
		listened := e.in.Daemon && isRunning(d) && !hasSkipped(e.Facts, finding.LAN)
		e.expectChecks(finding.DuplicateAddress)
		if listened {
			e.countCheck(finding.DuplicateAddress)
		}
		if !d.UsesVRRP() {
			continue
		}
		e.expectChecks(finding.VRIDCollision)
		if listened {
			e.countCheck(finding.VRIDCollision)
		}
	}
}

// reportClaim reports that a host with an unknown MAC address serves a VIP. If a node did not reply
// to the probe, the MAC address may be that node's, so the finding is only a warning.
func (e hostEvaluator) reportClaim(c doctor.Claim) {
	if a, missing := slicesx.Find(e.in.Answers, func(a doctor.Reply) bool { return a.Facts == nil }); missing {
		e.addHostFinding(finding.Warning, finding.DuplicateAddress,
			"%s is using %s: this is either %s, which did not reply to the probe, or a host outside the cluster",
			c.MAC, c.Address, a.Name)
		if e.in.Status != nil && serves(*e.in.Status, a.Name, c.Address) {
			e.findings[len(e.findings)-1].scope.peers = []string{a.Name}
		}
		return
	}
	e.addHostFinding(finding.Broken, finding.DuplicateAddress,
		"%s, which is not an interface of this cluster, is using %s", c.MAC, c.Address)
}

// reportNodeAddressClaim reports that another host uses the node's own address.
func (e hostEvaluator) reportNodeAddressClaim(c doctor.Claim) {
	e.addHostFinding(finding.Broken, finding.DuplicateAddress,
		"%s, which is another host, is using %s, the address of %s itself", c.MAC, c.Address, e.Name)
	e.findings[len(e.findings)-1].Code = codeNodeAddressInUse
}

// serves reports whether the named node is known to serve the VIP.
func serves(s nodestatus.Status, node, vip string) bool {
	isVIP := func(prefix string) bool { return strings.HasPrefix(prefix, vip+"/") }
	return slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool {
		return v.Owner == node && v.IsServed() && slices.ContainsFunc(v.Addresses, isVIP)
	})
}

// isVirtualMAC reports whether mac is a VRRP virtual router MAC address (RFC 9568, section 7.3). A
// group with vmac replies from such an address itself. If another router uses it, the
// vrid-collision finding reports that.
func isVirtualMAC(mac string) bool {
	return strings.HasPrefix(mac, "00:00:5e:00:01:") || strings.HasPrefix(mac, "00:00:5e:00:02:")
}

func (e hostEvaluator) checkForeignRouter(r doctor.ForeignRouter) {
	switch {
	case r.Dialect == vrrpcompat.ProtocolCARP.String():
		severity := finding.Note
		if r.VMAC {
			severity = finding.Broken
		}
		e.addHostFinding(severity, finding.VRIDCollision, "%s uses CARP with id %d, the same as %s, and therefore the "+
			"same virtual MAC address", r.From, r.VRID, r.Group)
	case len(r.Addresses) > 0 &&
		!slices.ContainsFunc(r.Addresses, func(a string) bool { return slices.Contains(r.GroupVIPs, a) }):
		e.addHostFinding(finding.Broken, finding.VRIDCollision,
			"%s uses VRRP id %d, the same as %s, for other addresses: %s",
			r.From, r.VRID, r.Group, humanize.JoinTruncated(r.Addresses))
	case len(r.Mismatches) > 0:
		e.addHostFinding(finding.Broken, finding.VRRPDiffers, "%s shares virtual router %d with %s: %s",
			r.From, r.VRID, r.Group, strings.Join(r.Mismatches, "; "))
	case r.Active && e.migrationPeer(r.Group) == nil:
		e.addHostFinding(finding.Note, finding.VRRPDiffers, "%s shares virtual router %d with %s and is Active",
			r.From, r.VRID, r.Group)
	}
}
