package groups

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/announce"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// An owner that was paused with its clock claims its VIPs again when it resumes, until it notices the
// pause or its lease expires. Clients believe the last claim that they receive, so its successor must
// announce after that: when the release arrives, and repeatedly in case the release cannot.

// A succession is what this node knows about the previous owners of a group.
type succession struct {
	// releases holds the stamp of each peer's latest release, which all copies of that release share.
	releases map[fsm.InstanceID]election.Instant
	// lostLease is the lease duration of the lost owner from which this node took the group over, or
	// zero if that was no failover.
	lostLease time.Duration
}

// onActivated is called when this node begins to serve the group.
func (s *succession) onActivated(e *groupEnv) {
	s.lostLease = 0
	a := e.assignment()
	if a.Reason != fsm.ReasonLost {
		return
	}
	s.lostLease = e.shared.Lease
	if change, isInHistory := e.shared.State.OwnerChange(e.name, a.Epoch); isInHistory {
		s.lostLease = e.shared.Detector.SilenceTimeout(change.From)
	}
	e.groups.lastWord.onFailover()
}

// recordRelease records a peer's release, and reports whether this is its first copy.
func (s *succession) recordRelease(shared *core.NodeState, from fsm.InstanceID, stamp election.Instant) (isNew bool) {
	if s.releases[from] == stamp {
		return false
	}
	maps.DeleteFunc(s.releases, func(id fsm.InstanceID, _ election.Instant) bool { return shared.Peers[id] == nil })
	mapsx.Set(&s.releases, from, stamp)
	return true
}

// A lastWord schedules the repetitions. They cover all groups that have failed over to this node, because most
// claims of a resumed owner are replies to clients, which this node does not receive.
type lastWord struct {
	nextAt election.Instant // when the next repetition is due; zero if none is
	until  election.Instant // when the claimant's lease has certainly expired
	// claimants holds the MAC addresses whose claims have started repetitions since the last failover.
	claimants []string
}

// maxClaimants limits how often repetitions start after one failover. It is more than one, because the
// first claim may come from a VRRP router or from a host with a duplicate address.
const maxClaimants = 4

func (w *lastWord) onFailover() { w.claimants = nil }

// onClaim handles a claim to a group that has failed over. It begins repetitions that outlast the lost owner's
// lease, or extends those in progress. Only a host's first claim does, so a lasting conflict gets the usual defence.
func (w *lastWord) onClaim(s *core.NodeState, mac string, lostLease, wait time.Duration) {
	if len(w.claimants) == maxClaimants || slices.Contains(w.claimants, mac) {
		return
	}
	w.claimants = append(w.claimants, mac)
	w.until = max(w.until, s.Now.Add(lostLease))
	if w.nextAt == 0 {
		w.nextAt = s.Now.Add(wait + s.RenewInterval)
	}
}

// repeatLastWord sends the repetition, if one is due.
func (gs *Groups) repeatLastWord() {
	w, now := &gs.lastWord, gs.shared.Now
	if !gs.shared.IsDue(w.nextAt) {
		return
	}
	vips := 0
	for _, g := range gs.table.all() {
		if g.lifecycle.phase == active && g.succession.lostLease != 0 {
			vips += len(g.installed.bound)
			g.announcers.LAN.RepeatWithoutProbe()
			g.MarkDirty()
		}
	}
	w.nextAt = 0
	if now < w.until {
		w.nextAt = now.Add(max(gs.shared.RenewInterval, time.Duration(vips)*announce.FrameInterval))
	}
}
