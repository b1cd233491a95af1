package main

// This file decides when an avoided node, such as a cordoned one, must be allowed to hold a VIP
// because the daemon finds all better nodes ineligible.

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// recoveryDelay is how long a node that was passed over for an avoided one must be eligible before
// it counts again, so that an unstable link does not draw the VIP back. It also outlasts the five
// seconds after a configuration change in which the daemon lists no peer as ineligible.
const recoveryDelay = 15 * time.Second

// ineligibleMembers returns, for each VIP, the members that are ineligible according to the daemon
// or are within their recoveryDelay.
func (c *controller) ineligibleMembers(st nodestatus.Status, s *planInput) map[netip.Addr][]string {
	faulty := diagnose.FaultyNodes(st)
	outages := diagnose.Outages(st)
	var unavailable []string
	for _, m := range st.Members {
		if !m.Alive || m.Drained || m.UnableReason != "" {
			unavailable = append(unavailable, m.Name)
		}
	}
	out := map[netip.Addr][]string{}
	for _, g := range s.groups {
		current := slices.Concat(unavailable, faulty[g.name])
		// The daemon leaves a group down, or with an owner that has no LAN, only for want of a
		// better node. If the owner is unreachable, the failover may just be slow.
		outage := outages[g.name]
		stuck := outage == finding.NoLAN || outage != "" && !g.up && !s.unreachable[g.owner]
		if stuck && c.isOverdue(g.addr) {
			current = s.members
		}
		recovering := slicesx.Filter(c.recoveringMembers(g.addr, s.members, current), func(m string) bool {
			return m != g.owner || !g.up || outage != "" // an owner that serves has proved itself
		})
		out[g.addr] = slices.Concat(current, recovering)
	}
	return out
}

// recoveringMembers restarts the recoveryDelay of the members that are ineligible for the VIP a, and
// returns the members that were passed over and whose delay has not ended.
func (c *controller) recoveringMembers(a netip.Addr, members, ineligible []string) []string {
	lastIneligible, known := c.writer.passedOver[a]
	if !known && c.writer.state.LastResorts[a] {
		return members // another instance has passed some of them over
	}
	for m := range lastIneligible {
		if slices.Contains(ineligible, m) {
			lastIneligible[m] = c.now()
		}
	}
	return slicesx.Filter(members, func(m string) bool {
		last, passedOver := lastIneligible[m]
		return passedOver && c.now().Sub(last) < recoveryDelay
	})
}

// recordPassedOver records the members that an applied plan passes over. The saved state gets only the
// VIPs, because the members of each might not fit into a ConfigMap.
func (c *controller) recordPassedOver(pl *plan) {
	previous := c.writer.passedOver
	c.writer.passedOver = map[netip.Addr]map[string]time.Time{}
	c.writer.state.LastResorts = map[netip.Addr]bool{}
	for a, placed := range pl.placements {
		if len(placed.passedOver) == 0 {
			continue
		}
		c.writer.state.LastResorts[a] = true
		c.writer.passedOver[a] = map[string]time.Time{}
		for _, m := range placed.passedOver {
			c.writer.passedOver[a][m] = cmp.Or(previous[a][m], c.now())
		}
	}
}

// isEligible reports whether the node can be relied on to take g.
func (pl *plan) isEligible(g *group, node string) bool {
	return pl.isUsable(node) && !slices.Contains(pl.ineligible[g.addr], node)
}

// neededNodes returns the nodes among capable that g cannot do without: the best ones and, while none
// of those is eligible, the next best. passedOver lists those that rank above a needed avoided node.
//
// An ineligible node remains needed. The daemon reports no eligibility for a node with priority 0, so
// excluding the node would make it look eligible again.
func (pl *plan) neededNodes(g *group, capable []string) (needed, passedOver []string) {
	remaining := slicesx.Filter(capable, func(n string) bool { return !pl.excludedNodes[n] })
	var better []string
	for len(remaining) > 0 {
		best := pl.bestNodes(g, remaining)
		usable := slicesx.Filter(best, pl.isUsable)
		needed = append(needed, usable...)
		if slices.ContainsFunc(usable, func(n string) bool { return pl.isAvoided(g, n) }) {
			passedOver = slices.Clone(better)
		}
		if slices.ContainsFunc(usable, func(n string) bool { return pl.isEligible(g, n) }) {
			break
		}
		better = append(better, best...)
		remaining = slicesx.Difference(remaining, best)
	}
	return needed, passedOver
}
