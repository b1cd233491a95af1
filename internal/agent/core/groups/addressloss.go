package groups

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An interface can keep its carrier and lose the host's own address, as after `nmcli con down` or when a
// DHCP lease expires. The routes to the clients disappear with that address, and VRRP adverts lack a
// source. addresshistory.go decides what is a loss, this file decides from when and until when it counts,
// and ownaddress.go says which groups it affects.

const (
	// ownerLossGrace is how long an owner's address must be missing before its groups move. Network managers
	// and DHCP clients remove it briefly. VRRP adverts are sent from a lost address for the same time.
	ownerLossGrace = 10 * time.Second
	// Each node notices a change only at its next reconciliation. A standby therefore reports a loss earlier
	// than an owner, and for a while after the address has returned. Otherwise a group could move to a
	// node that is no better off when all nodes lose or regain their addresses together.
	standbyLossGrace   = ownerLossGrace / 2
	standbyReturnDelay = 3 * reconcileInterval
)

// An addressLoss describes an interface that lacks the host's own IPv4 address, or did until just now.
type addressLoss struct {
	firstSeenAt, lastSeenAt election.Instant // the reconciliations that found the address missing
	isOver                  bool             // the address has returned
	// Whether the loss counts against this node as the owner of a group, and as a standby. Only a
	// reconciliation changes these fields, so that no group moves because of an outdated observation.
	countsForOwner, countsForStandby bool
}

// next returns the state after a reconciliation that has found the address missing or present.
func (l addressLoss) next(now election.Instant, isMissing bool) addressLoss {
	if !isMissing {
		l.isOver = true
		l.countsForOwner = false
		l.countsForStandby = l.countsForStandby && now.Sub(l.lastSeenAt) < standbyReturnDelay
		return l
	}
	if l.isOver {
		l.firstSeenAt = now
		l.isOver = false
	}
	l.lastSeenAt = now
	l.countsForOwner = now.Sub(l.firstSeenAt) >= ownerLossGrace
	l.countsForStandby = l.countsForStandby || now.Sub(l.firstSeenAt) >= standbyLossGrace
	return l
}

// An addressWatch follows the host's own IPv4 addresses from one reconciliation to the next.
type addressWatch struct {
	history addressHistory
	record  core.AddressRecord // the part of history that belongs on disk
	// When the last successful reconciliation was requested; zero before the first. An address that it
	// did not find has appeared since then.
	observedAt election.Instant
}

// restoreAddressLosses continues the losses that a previous run has recorded in this boot. They count at
// once, because a node that preempts would take its groups back during another grace period.
func (gs *Groups) restoreAddressLosses() {
	record := gs.shared.ServiceRecord.Addresses
	if record.Boot != gs.shared.Boot {
		return
	}
	gs.addresses = addressWatch{history: restoreAddressHistory(record), record: record}
	longAgo := gs.shared.StartedAt.Add(-ownerLossGrace)
	for link := range record.Lost {
		gs.addressLosses[link] = addressLoss{
			firstSeenAt:      longAgo,
			lastSeenAt:       longAgo,
			countsForOwner:   true,
			countsForStandby: true,
		}
	}
}

// observeAddresses processes core.ReconcileResult.HostIPv4.
func (gs *Groups) observeAddresses(links map[string]core.LinkIPv4) {
	w := &gs.addresses
	w.history = w.history.next(addressObservation{
		links:                links,
		vips:                 gs.reconciliation.vips,
		isInUse:              gs.isLinkInUse,
		mayHaveComeWithGroup: gs.mayHaveComeWithGroup,
		mayHaveLeftWithGroup: gs.mayHaveLeftWithGroup,
	})
	w.observedAt = gs.reconciliation.startedAt
	gs.updateAddressRecord()
	gs.trackAddressLosses(w.history.lost)
}

// mayHaveComeWithGroup reports whether an address that has just appeared on an interface may belong to one of its
// groups. That is so if this node has run such a group's start hook, or has held the group, since the previous
// reconciliation.
func (gs *Groups) mayHaveComeWithGroup(link string) bool {
	since := gs.addresses.observedAt
	return since != 0 && slices.ContainsFunc(gs.groupsOn(link), func(g *group) bool {
		wasHeld := g.lifecycle.isOpen() || g.lifecycle.closedAt >= since
		return g.hooks.isStarting() || g.hooks.startEndedAt >= since || wasHeld
	})
}

// removalTime is how long a service may take to remove an address after its group has left.
const removalTime = time.Minute

// mayHaveLeftWithGroup reports whether an address that has just disappeared from an interface may have been removed
// by a hook of one of its groups, or because this node has given up such a group.
func (gs *Groups) mayHaveLeftWithGroup(link string) bool {
	since := gs.addresses.observedAt
	isRecent := func(t election.Instant) bool { return t != 0 && since.Sub(t) < removalTime }
	groups := gs.groupsOn(link)
	holdsAny := slices.ContainsFunc(groups, func(g *group) bool { return g.lifecycle.isOpen() })
	return slices.ContainsFunc(groups, func(g *group) bool {
		ranHook := !g.hooks.isQuiet() || g.hooks.endedAt >= since
		switch {
		case g.lifecycle.isOpen():
			return ranHook
		case holdsAny:
			return ranHook && g.hooks.mayCleanUp() || g.hooks.cleanupEndedAt >= since || isRecent(g.lifecycle.closedAt)
		case ranHook:
			return true
		}
		// The group may have left with the daemon's previous run, and its stop hook may have been slow.
		return isRecent(max(gs.shared.StartedAt, g.lifecycle.closedAt, g.hooks.endedAt))
	})
}

// groupsOn returns the groups that have a VIP on the interface.
func (gs *Groups) groupsOn(link string) []*group {
	return slicesx.Filter(gs.table.all(), func(g *group) bool { return g.resolved.hasVIPOn(link) })
}

// ForgetAddressLosses does what a manual move of the named group to this node does to its lost addresses.
func (gs *Groups) ForgetAddressLosses(name string) {
	if g := gs.table.byName[name]; g != nil {
		g.forgetAddressLosses()
	}
}

// forgetAddressLosses is called when an operator has moved the group to this node, and has thereby declared
// that the node can serve it as it is. That includes the groups that must follow it, but only the losses that the
// node has reported for them, because the operator was warned of no other.
func (g *group) forgetAddressLosses() {
	gs := g.groups
	wasReported := func(link string) bool {
		return gs.addressLosses[link].countsForStandby && slices.ContainsFunc(g.backoff.together, func(other *groupEnv) bool {
			return gs.table.byName[other.name].eligibility.needsAddressOn(link)
		})
	}
	links := slicesx.Filter(slices.Sorted(maps.Keys(gs.addressLosses)), wasReported)
	if len(links) == 0 {
		return
	}
	for _, link := range links {
		g.LogForGroup(core.Info, "forgetting the loss of the host's own IPv4 address after a manual move", "link", link)
		delete(gs.addressLosses, link)
		gs.addresses.history.forgetLoss(link)
	}
	gs.updateAddressRecord()
	// The leader decides anyway once all assignments are applied.
	gs.shared.RenewSoon()
	gs.MarkAllGroupsDirty()
}

// updateAddressRecord has the record saved at the end of this step if the history has changed.
func (gs *Groups) updateAddressRecord() {
	if gs.shared.Standalone { // a loss has no effect, and the boot is unknown
		return
	}
	record := gs.addresses.history.record(gs.isLinkInUse)
	if !record.IsZero() {
		record.Boot = gs.shared.Boot
	}
	if !record.Equal(gs.addresses.record) {
		gs.addresses.record = record
		gs.record.due = true
		gs.AnyGroupAdvanced = true
	}
}

// trackAddressLosses advances the losses after a reconciliation. lost lists the interfaces that lack the
// host's address now.
func (gs *Groups) trackAddressLosses(lost []string) {
	for _, link := range lost {
		if _, known := gs.addressLosses[link]; !known {
			gs.addressLosses[link] = addressLoss{firstSeenAt: gs.shared.Now}
		}
	}
	affectsGroups := false
	for link, before := range gs.addressLosses {
		after := before.next(gs.shared.Now, slices.Contains(lost, link))
		gs.addressLosses[link] = after
		if after.isOver && !after.countsForStandby {
			delete(gs.addressLosses, link)
		}
		changed := after.countsForOwner != before.countsForOwner || after.countsForStandby != before.countsForStandby
		if changed && gs.isLinkInUse(link) {
			gs.logAddressLoss(link, before, after)
			affectsGroups = true
		}
	}
	if affectsGroups {
		gs.OnEligibilityChanged()
	}
}

// logAddressLoss logs once when a loss begins to count, and once when it no longer does.
func (gs *Groups) logAddressLoss(link string, before, after addressLoss) {
	switch {
	case after.countsForStandby && !before.countsForStandby:
		gs.shared.Log(core.Warn, "interface has lost the host's own IPv4 address", "link", link)
	case before.countsForStandby && !after.countsForStandby:
		gs.shared.Log(core.Info, "interface no longer lacks the host's own IPv4 address", "link", link)
	}
}
