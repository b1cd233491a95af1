package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// During a migration from keepalived, a VRRP router outside the cluster holds a group, or would take it over
// if the owner failed. Some findings of doctor are then expected.

// migrationPeer returns the VRRP router outside the cluster that shares the group with the cluster,
// as during a migration from keepalived, or nil if there is none. Exactly one side must hold the
// group: either the router is Active and no node serves the group, or a node serves it and the
// router is a Backup.
func (e *evaluator) migrationPeer(group string) *doctor.ForeignRouter {
	held := e.in.Status == nil || slices.ContainsFunc(e.in.Status.VIPs, func(v nodestatus.VIPStatus) bool {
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

// isMigrationPeerClaim reports whether the claim to a VIP comes from an Active VRRP router that
// shares the group with the cluster, as during a migration from keepalived (see migrationPeer).
// That router also holds the VIPs that it does not advertise.
func (e *evaluator) isMigrationPeerClaim(c doctor.Claim) bool {
	isClaimed := func(prefix string) bool { return strings.HasPrefix(prefix, c.Address+"/") }
	return e.in.Status != nil && slices.ContainsFunc(e.in.Status.VIPs, func(v nodestatus.VIPStatus) bool {
		hasVIP := slices.ContainsFunc(v.Addresses, isClaimed)
		if v.VRRP == nil && IsOutranked(v) {
			return hasVIP // the group may be on an interface where the router has another MAC address
		}
		r := e.migrationPeer(v.Name)
		if r == nil || !r.Active {
			return false
		}
		// The router's MAC address is known only on the link of its adverts.
		mayBeRouter := r.MAC == c.MAC || r.Interface != c.Interface
		return mayBeRouter && (hasVIP || slices.Contains(r.Addresses, c.Address))
	})
}

// migrationPeers returns the migrationPeer of each group that f affects, or nil if one of them has none.
func (e *evaluator) migrationPeers(f *Finding) (peers []*doctor.ForeignRouter) {
	groups := f.Groups
	if f.ID == finding.Voters {
		groups = slicesx.Map(e.in.Status.VIPs, func(v nodestatus.VIPStatus) string { return v.Name })
	}
	for _, g := range groups {
		peer := e.migrationPeer(g)
		if peer == nil {
			return nil
		}
		peers = append(peers, peer)
	}
	return peers
}

// rewordInMigration rewrites a finding that is expected during a migration from keepalived, so that
// it names the router outside the cluster. That a group is held by that router becomes a note with
// another ID. The other findings keep their ID, and lowerInMigration lowers their severity.
func (e *evaluator) rewordInMigration(f Finding) Finding {
	peers := e.migrationPeers(&f)
	if len(peers) == 0 {
		return f
	}
	router := peers[len(peers)-1].From
	groups := humanize.JoinTruncated(f.Groups)
	allActive := !slices.ContainsFunc(peers, func(r *doctor.ForeignRouter) bool { return !r.Active })
	switch {
	case f.ID == finding.Voters:
		f.Message += "; VRRP routers outside the cluster would take over"
	case f.ID == finding.Standby:
		f.Message = fmt.Sprintf("no other node can take over %s; %s will, as long as its VRRP router is running",
			groups, router)
		f.scope = scope{} // so that no fault of a standby hides the note
	case allActive && (f.ID == finding.Group || f.ID == finding.Outranked):
		return newFinding(finding.Keepalived, finding.Note, router+", a VRRP router outside the cluster, holds "+groups, "")
	}
	return f
}
