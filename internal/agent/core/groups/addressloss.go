package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
)

// An interface can keep its carrier and lose the host's own address, as after `nmcli con down` or when a
// DHCP lease expires. The routes to the clients disappear with that address, and VRRP adverts lack a
// source. This file tracks such losses, and ownaddress.go says which groups they affect.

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

// trackAddressLosses processes core.ReconcileResult.LostAddress.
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
