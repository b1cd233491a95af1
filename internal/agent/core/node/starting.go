package node

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/mapsx"
)

// firstContactTime is how long after a node has started or joined all nodes know whom it reaches. A
// shared witness is the last to learn of a new node, and reports rarely.
const firstContactTime = 4 * time.Second

// isStarting reports whether a node is too new for missing contacts to be a fault.
func (c *Clustered) isStarting(now election.Instant, id fsm.InstanceID) bool {
	since, known := c.startedAt[id]
	return known && now.Sub(since) < max(firstContactTime, c.Shared.Detector.SilenceTimeout(id))
}

// suggestsRestart reports whether the renewal r lacks something that peer p reported before, and
// that a new process starts without. A restart of the daemon keeps the boot ID and usually the
// applied index. A failing disk looks like a restart, so only the status may use the result.
func suggestsRestart(p *core.Peer, r election.Renewal) bool {
	hasResumed := p.Health.Stopping && !r.Health.Stopping
	// A running process lists even the nodes that have gone silent.
	listsOthers := slices.ContainsFunc(r.Hears, func(h election.PeerContact) bool { return h.Node != r.From })
	forgotContacts := p.SinceLastFromUs >= 0 && !listsOthers
	return hasResumed || hasLostReadiness(p, r) || forgotContacts
}

// hasLostReadiness reports whether peer p was ready to vote before the renewal r, and no longer is.
func hasLostReadiness(p *core.Peer, r election.Renewal) bool {
	return p.Health.VoterReady && !r.Health.VoterReady
}

func (c *Clustered) onPeerRestarted(id fsm.InstanceID) {
	if c.Shared.VoterLog.Last.Has(id) {
		mapsx.Set(&c.restartHints, id, c.Shared.Now)
	}
}

// A voterState says whether a peer's vote counts, or is about to.
type voterState uint8

const (
	voterUnavailable voterState = iota // unreachable, stopping, or unready for longer than a start explains
	voterStarting
	voterReady
)

func (c *Clustered) voterStateOf(id fsm.InstanceID) voterState {
	s := c.Shared
	hintedAt, hasHint := c.restartHints[id]
	if hasHint && s.Since(hintedAt) < protocol.LeaderContactWindow {
		// The last renewal is from the previous process. The new one sends none until the leader has
		// reached it.
		return voterStarting
	}
	p := s.Peer(id)
	switch {
	case hasHint, !s.ReceivesFrom(id), p.Health.Stopping, s.IsUnreadyForTooLong(s.Now, id):
		return voterUnavailable
	case !p.Health.VoterReady:
		return voterStarting // even if the other voters have yet to report that they receive from it
	case !s.ReachesMajority(s.Now, id):
		return voterUnavailable
	}
	return voterReady
}

// awaitedVoters returns the names of the starting voters, if the other voters lack a majority without
// this node only until those are ready. Otherwise it returns nil.
func (c *Clustered) awaitedVoters() (names []string) {
	s := c.Shared
	voters := s.VoterLog.Last
	if !voters.Has(s.Self.ID) || !s.IsVoterReady(s.Now) {
		return nil // no majority depends on this node
	}
	ready := 0
	for _, id := range voters.Voters {
		if id == s.Self.ID {
			continue
		}
		switch c.voterStateOf(id) {
		case voterReady:
			ready++
		case voterStarting:
			names = append(names, s.NodeName(id))
		}
	}
	if ready >= voters.Majority() || ready+len(names) < voters.Majority() {
		return nil
	}
	slices.Sort(names)
	return names
}

// trackIndirect updates indirectSince. It runs on every tick.
func (c *Clustered) trackIndirect() {
	s := c.Shared
	prev := c.indirectSince
	c.indirectSince = nil
	for _, n := range s.Nodes() {
		if s.LooksIndirect(s.Now, n.ID) {
			mapsx.Set(&c.indirectSince, n.ID, cmp.Or(prev[n.ID], s.Now))
		}
	}
}

// isIndirect returns nodestatus.MemberStatus.Indirect. The voters notice up to half a lease apart
// that a node has stopped or returned, so a shorter disagreement says nothing about the network.
// A node that is known to be starting needs no wait, because the status blames no path for it.
func (c *Clustered) isIndirect(now election.Instant, id fsm.InstanceID) bool {
	since, known := c.indirectSince[id]
	hasLasted := known && now.Sub(since) >= c.Shared.Detector.SilenceTimeout(id)/2
	return c.Shared.LooksIndirect(now, id) && (hasLasted || c.isStarting(now, id))
}

// trackJoins updates startedAt for the nodes that have joined or left since the state prev.
func (c *Clustered) trackJoins(prev *fsm.State) {
	nodes := c.Shared.State.Nodes
	for id := range nodes {
		if _, wasKnown := prev.Nodes[id]; !wasKnown {
			mapsx.Set(&c.startedAt, id, c.Shared.Now)
		}
	}
	maps.DeleteFunc(c.startedAt, func(id fsm.InstanceID, _ election.Instant) bool { return nodes[id].ID != id })
}
