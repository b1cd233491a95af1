package groups

import (
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core/announce"
)

// This file has the preparing phase of a group with a before_active hook. The node has the lease,
// but installs nothing. It waits until the service has stopped on the other nodes, and then for the
// hook. If the group is closed for any reason, the stop hook runs and the next attempt starts over.
//
// The fence has the lease deadline throughout, because it would otherwise drop the VRRP adverts that
// keep external routers from taking the VIPs.

// beginPreparing enters the preparing phase. The group's lease deadline must be set.
func (g *group) beginPreparing() {
	g.lifecycle.setPhase(preparing)
	g.serviceStart.begin(g.backoff.isDownSinceStartFailed())
	g.installed.markInstalling(g.resolved.addrs)
	g.fence.writeDeadline(g.installed.bound)
	g.holdOffExternalRouters()
	g.MarkDirty()
}

// advancePreparing installs the group once its before_active hook has succeeded.
func (g *group) advancePreparing() {
	g.holdOffExternalRouters()
	if !g.serviceStart.mayBegin && !g.shared.Stopping {
		g.serviceStart.awaitStopElsewhere()
	}
	if !g.serviceStart.isPrepared() {
		return
	}
	if failure := g.service.Failure(); failure.Hook != "" {
		g.onStartFailed(failure.Err)
		return
	}
	g.backoff.onStartSucceeded()
	g.serviceStart.onHookSucceeded()
	g.history.OnPrepared()
	g.lifecycle.setPhase(binding)
	g.install()
}

// holdOffExternalRouters sends the adverts that keep an external VRRP backup from taking the VIPs
// while this node prepares. It sends none if that would only prolong an outage: if an external router
// already serves the VIPs, or in a retry, because slow hooks that fail on one node after another
// would otherwise hold the router off forever.
func (g *group) holdOffExternalRouters() {
	externalUntil := g.vrrp.ExternalActiveUntil()
	g.wakeIfFuture(externalUntil)
	if g.shared.Now >= externalUntil && !g.serviceStart.isRetry {
		g.announce(announce.OnPreparing)
	}
}

// onStartFailed releases a group whose before_active hook has failed, and starts the backoff.
func (g *group) onStartFailed(failure string) {
	if !g.backoff.isRepeatedStartFailure() { // further failures would only fill the history
		g.groups.history.OnStartFailed(g.name, failure)
	}
	g.backoff.onStartFailed(failure)
	g.closeGroup(fsm.ReasonStartFailed.String())
	g.groups.leader.Decide()
}
