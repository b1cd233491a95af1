package groups

import "github.com/quorate/quorate/election"

// Silence shows that no external VRRP router is Active only if this node could have received its adverts.
// After any time in which it could not, the node listens before it serves the group, as it does when it
// starts. The wait ends as soon as another node of the cluster is seen to serve the group.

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

// listenAfterPause handles a pause of this host that began before since, and in which adverts may have
// been lost. An external router that was Active then must not time out because of that.
func (gs *Groups) listenAfterPause(since election.Instant) {
	for _, g := range gs.table.all() {
		if gs.shared.Since(since) > g.def.VRRP.Interval && g.vrrp.WasExternalJustActive(since) {
			g.listenAgain()
		}
	}
}
