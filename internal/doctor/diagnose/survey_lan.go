package diagnose

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/vrrpcompat"
)

// lan judges what hosts outside the cluster do on the LAN.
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
		for _, d := range f.Interfaces {
			if e.in.Daemon && d.Index != 0 && len(d.VIPs) > 0 {
				e.countCheck("duplicate-address")
			}
		}
		host := hostEvaluator{evaluator: e, Facts: f}
		for _, c := range f.Claims {
			if key := (foreign{c.Address, c.MAC}); !own[c.MAC] && !isVirtualMAC(c.MAC) && !seen[key] && !e.isMigrationPeerClaim(c) {
				seen[key] = true
				host.forInterface(c.Interface).reportClaim(c)
			}
		}
		for _, r := range f.ForeignRouters {
			host.forInterface(r.Interface).checkForeignRouter(r)
		}
		if e.in.Daemon && f.Role != fsm.Witness.String() && len(f.Interfaces) > 0 {
			e.countCheck("vrid-collision")
		}
	}
}

// claimed reports that another host answers for an address. If a node did not answer the doctor, its hardware addresses are not
// known, and so it may be that node.
func (e hostEvaluator) reportClaim(c doctor.Claim) {
	if a, silent := slicesx.Find(e.in.Answers, func(a doctor.Reply) bool { return a.Facts == nil }); silent {
		e.addHostFinding(Warning, "duplicate-address", "%s answers for %s: %s, which did not answer the doctor, or a host that is none of the cluster",
			c.MAC, c.Address, a.Name)
		return
	}
	e.addHostFinding(Broken, "duplicate-address", "%s, which is no device of this cluster, answers for %s", c.MAC, c.Address)
}

// virtualMAC reports whether a hardware address belongs to a virtual router (RFC 9568, section 7.3). With vmac the group itself
// answers by such an address. If another router does, the finding vrid-collision reports it.
func isVirtualMAC(mac string) bool {
	return strings.HasPrefix(mac, "00:00:5e:00:01:") || strings.HasPrefix(mac, "00:00:5e:00:02:")
}

// outside returns the VRRP router outside the cluster that shares a group with the cluster, as while users move over from
// keepalived. Either the router has the group and no node does, or a node has it and the router is silent as a Backup. It returns
// nil if there is no such router.
func (e *evaluator) migrationPeer(group string) *doctor.ForeignRouter {
	held := e.in.Status == nil || slices.ContainsFunc(e.in.Status.VIPs, func(v core.VIPStatus) bool {
		return v.Name == group && v.IsServed()
	})
	for _, f := range e.facts {
		for i, r := range f.ForeignRouters {
			if r.Group == group && r.Active != held && r.IsCompatible() {
				return &f.ForeignRouters[i]
			}
		}
	}
	return nil
}

// isOutside reports whether the host that answers for an address is that router.
func (e *evaluator) isMigrationPeerClaim(c doctor.Claim) bool {
	return e.in.Status != nil && slices.ContainsFunc(e.in.Status.VIPs, func(v core.VIPStatus) bool {
		r := e.migrationPeer(v.Name)
		return r != nil && r.Active && r.MAC == c.MAC && slices.Contains(r.Addresses, c.Address)
	})
}

func (e hostEvaluator) checkForeignRouter(r doctor.ForeignRouter) {
	switch {
	case r.Dialect == vrrpcompat.SpeaksCARP.String():
		severity := Note
		if r.VMAC {
			severity = Broken
		}
		e.addHostFinding(severity, "vrid-collision", "%s speaks CARP with the id %d of %s, and so uses its virtual MAC address", r.From, r.VRID, r.Group)
	case len(r.Addresses) > 0 && !slices.ContainsFunc(r.Addresses, func(a string) bool { return slices.Contains(r.GroupVIPs, a) }):
		e.addHostFinding(Broken, "vrid-collision", "%s speaks VRRP with the id %d of %s for other addresses: %s", r.From, r.VRID, r.Group, humanize.JoinTruncated(r.Addresses))
	case len(r.Mismatches) > 0:
		e.addHostFinding(Broken, "vrrp-differs", "%s, of the same virtual router %d as %s: %s", r.From, r.VRID, r.Group, strings.Join(r.Mismatches, "; "))
	case r.Active && e.migrationPeer(r.Group) == nil:
		e.addHostFinding(Note, "vrrp-differs", "%s of the same virtual router %d as %s is Active", r.From, r.VRID, r.Group)
	}
}
