package groups

import "github.com/quorate/quorate/election"

// A node that has lost carrier or was paused may have missed the adverts of an external VRRP master. It
// therefore listens for a master-down interval before it serves the group. The wait ends as soon as another
// node of the cluster is seen to serve the group.

// listenAgain is called when this node may have missed adverts for the group.
//
//quorate:rule listen-after-missed-adverts
func (g *group) listenAgain() {
	if g.shared.Standalone { // its Routers restart as Backup by themselves
		return
	}
	g.routerView().RestartListening()
	if g.isClusterActiveRouter() {
		return
	}
	g.requireListening()
	for _, c := range g.companions {
		c.requireListening()
	}
}

// isClusterActiveRouter reports whether the cluster's own adverts are known to keep all external routers
// in the Backup state, so that there is nothing to listen for.
func (g *group) isClusterActiveRouter() bool {
	if report, ok := g.peerOwnerReport(); ok && report.HoldsAllVIPs() {
		return true
	}
	if _, isOutranked := g.vrrp.Outranked(); isOutranked {
		return false
	}
	// After a brief loss of carrier, this node's own last advert is still in effect. That is of no use
	// on a vrrp.interface, whose switch port may block the next adverts while the VIPs are reachable.
	return g.def.VRRP.Interface == "" && g.announcers.Adverts.HoldsOffBackups(g.shared.Now)
}

// requireListening makes the next takeover wait for the end of listening. It does not interrupt a group that
// this node serves.
func (g *group) requireListening() {
	if g.lifecycle.isOpen() {
		return
	}
	g.conflict.requireProbe()
	if g.lifecycle.phase == probing { // the probe may have missed its replies too
		g.lifecycle.setPhase(waiting)
		g.MarkDirty()
	}
}

// listenAfterPause is called when the tick that was scheduled for due runs late. A paused host can lose
// adverts, so an external router that was Active before the pause must not count as gone.
func (gs *Groups) listenAfterPause(due election.Instant) {
	for _, g := range gs.table.all() {
		if gs.shared.Since(due) > g.def.VRRP.Interval && g.vrrp.WasExternalJustActive(due) {
			g.listenAgain()
		}
	}
}
