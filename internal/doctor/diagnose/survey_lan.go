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
func (j *judge) lan() {
	own := map[string]bool{}
	for _, f := range j.facts {
		for _, d := range f.Devices {
			own[d.MAC] = true
		}
		for _, mac := range f.Host.MACs {
			own[mac] = true
		}
	}
	type foreign struct{ address, mac string }
	said := map[foreign]bool{}
	for _, f := range j.facts {
		for _, d := range f.Devices {
			if j.in.Daemon && d.Index != 0 && len(d.Serves) > 0 {
				j.look("duplicate-address")
			}
		}
		host := hostJudge{judge: j, Facts: f}
		for _, c := range f.Claims {
			if key := (foreign{c.Address, c.MAC}); !own[c.MAC] && !virtualMAC(c.MAC) && !said[key] && !j.isOutside(c) {
				said[key] = true
				host.on(c.Device).claimed(c)
			}
		}
		for _, r := range f.Rivals {
			host.on(r.Device).rival(r)
		}
		if j.in.Daemon && f.Role != fsm.Witness.String() && len(f.Devices) > 0 {
			j.look("vrid-collision")
		}
	}
}

// claimed reports that another host answers for an address. If a node did not answer the doctor, its hardware addresses are not
// known, and so it may be that node.
func (j hostJudge) claimed(c doctor.Claim) {
	if a, silent := slicesx.Find(j.in.Answers, func(a doctor.Answer) bool { return a.Facts == nil }); silent {
		j.here(Warning, "duplicate-address", "%s answers for %s: %s, which did not answer the doctor, or a host that is none of the cluster",
			c.MAC, c.Address, a.Name)
		return
	}
	j.here(Broken, "duplicate-address", "%s, which is no device of this cluster, answers for %s", c.MAC, c.Address)
}

// virtualMAC reports whether a hardware address belongs to a virtual router (RFC 9568, section 7.3). With vmac the group itself
// answers by such an address. If another router does, the finding vrid-collision reports it.
func virtualMAC(mac string) bool {
	return strings.HasPrefix(mac, "00:00:5e:00:01:") || strings.HasPrefix(mac, "00:00:5e:00:02:")
}

// outside returns the VRRP router outside the cluster that shares a group with the cluster, as while users move over from
// keepalived. Either the router has the group and no node does, or a node has it and the router is silent as a Backup. It returns
// nil if there is no such router.
func (j *judge) outside(group string) *doctor.Rival {
	held := j.in.Status == nil || slices.ContainsFunc(j.in.Status.VIPs, func(v core.VIPStatus) bool {
		return v.Name == group && v.Served()
	})
	for _, f := range j.facts {
		for i, r := range f.Rivals {
			if r.Group == group && r.Speaking != held && r.StandsIn() {
				return &f.Rivals[i]
			}
		}
	}
	return nil
}

// isOutside reports whether the host that answers for an address is that router.
func (j *judge) isOutside(c doctor.Claim) bool {
	return j.in.Status != nil && slices.ContainsFunc(j.in.Status.VIPs, func(v core.VIPStatus) bool {
		r := j.outside(v.Name)
		return r != nil && r.Speaking && r.MAC == c.MAC && slices.Contains(r.Addresses, c.Address)
	})
}

func (j hostJudge) rival(r doctor.Rival) {
	switch {
	case r.Dialect == vrrpcompat.SpeaksCARP.String():
		severity := Note
		if r.VMAC {
			severity = Broken
		}
		j.here(severity, "vrid-collision", "%s speaks CARP with the id %d of %s, and so uses its virtual MAC address", r.From, r.VRID, r.Group)
	case len(r.Addresses) > 0 && !slices.ContainsFunc(r.Addresses, func(a string) bool { return slices.Contains(r.Ours, a) }):
		j.here(Broken, "vrid-collision", "%s speaks VRRP with the id %d of %s for other addresses: %s", r.From, r.VRID, r.Group, humanize.List(r.Addresses))
	case len(r.Differs) > 0:
		j.here(Broken, "vrrp-differs", "%s, of the same virtual router %d as %s: %s", r.From, r.VRID, r.Group, strings.Join(r.Differs, "; "))
	case r.Speaking && j.outside(r.Group) == nil:
		j.here(Note, "vrrp-differs", "%s of the same virtual router %d as %s is Active", r.From, r.VRID, r.Group)
	}
}
