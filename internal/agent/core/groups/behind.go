package groups

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A behind has the addresses whose open connections go on here although another node owns the group by now. This host speaks as them
// to the owner alone, so for all others it is as silent as any other node. What makes it silent is the fence, and that has to stay
// until all of this was seen to be gone.
type relayState struct {
	addrs      []vipctl.Address // empty if there are none
	until      election.Instant // then they are reset
	nextPollAt election.Instant // when to count them, and to greet the owner
	connCount  int              // how many there were at the last count
	stopGen    uint64           // the number of the Forsake under way, or zero
}

const (
	// tendEvery must be well below fence.Greeted.
	relayPollInterval = time.Second
	// firstTend is soon, because the next owner cannot pass anything on before it was greeted.
	firstRelayPollDelay = 20 * time.Millisecond
)

// former says since when this process knows who had the group before: see fsm.State.Former.
type previousOwner struct {
	id    fsm.InstanceID
	epoch uint64
	since election.Instant
}

// shares reports whether another node may have kept open connections of the group that is about to be opened here.
func (g *groupView) shouldRelayForPreviousOwner() bool {
	prev := &g.prevOwner
	return g.def.KeepFor > 0 && g.CanRelay && g.IsFenced() && !prev.id.IsZero() && prev.id != g.Self.ID && g.Since(prev.since) < g.def.KeepFor
}

// keep lets the open connections of a group go on here that leaves by plan, and then shuts the group. It returns false if they have to
// be reset. The next owner must be able to pass on what belongs to them, on a LAN where both are heard. And the fence has to keep all others
// from hearing them.
func (g *group) tryKeepConnections(reason string) bool {
	if g.def.KeepFor == 0 || g.prevOwner.id != g.Self.ID {
		return false
	}
	next := g.assignment().Owner
	obstacle := ""
	switch p := g.Peer(next); {
	case g.canSendWithoutLease():
		obstacle = "this host may speak for the group without owning it (speaks_for), so the LAN would hear two owners"
	case len(g.leaving.Addrs) > 0: // they go in the same order, and their connections would go on too
		obstacle = "the document has just taken addresses out of the group"
	case !p.Health.Relays:
		obstacle = "it cannot pass on what belongs to them: that takes Linux 5.10 and fence: bpf"
	case !g.groups.LANs.SharesLANs(g.name, p):
		obstacle = "the two are not heard on the same LAN"
	}
	if obstacle != "" {
		g.LogForGroup(core.Warn, "open connections are reset, although the group has keep_connections", "next", g.NodeName(next), "reason", obstacle)
		return false
	}
	g.relay = relayState{addrs: g.bound, until: g.Now.Add(g.def.KeepFor), nextPollAt: g.Now.Add(firstRelayPollDelay), connCount: 1}
	g.LogForGroup(core.Info, "open connections go on here behind the next owner", "for", g.def.KeepFor)
	g.closeGroup(reason)
	return true
}

// speaksFreely reports whether the fence lets this host speak as the group's addresses without owning them. Others would hear it then.
//
//quorate:rule kept-silent
func (g *groupView) canSendWithoutLease() bool {
	return slices.Contains(slices.Concat(g.SpeaksFor, g.groups.VIPBlocklist.RealServerGroups()), g.def.Name)
}

// whileBehind looks after connections that go on here. It ends them when their time is over, and when the owner would not pass
// anything on to this host any more.
func (g *group) advanceRelay() {
	relay := &g.relay
	if len(relay.addrs) == 0 || relay.stopGen != 0 || g.phase == closing || g.phase == binding || g.prestaged.gen != 0 { // it is just leaving, or coming back
		return
	}
	if !g.shouldContinueRelay() {
		relay.stopGen = g.NextGen()
		g.Emit(core.StopRelay{Group: g.name, Gen: relay.stopGen, Addrs: relay.addrs})
		return
	}
	if g.Now >= relay.nextPollAt {
		g.Emit(core.PollRelay{Group: g.name, Addrs: relay.addrs})
		relay.nextPollAt = g.Now.Add(min(relayPollInterval, max(firstRelayPollDelay, 2*g.Since(g.since))))
	}
	g.WakeAt(min(relay.nextPollAt, relay.until))
}

func (g *groupView) shouldContinueRelay() bool {
	relay := &g.relay
	if _, removed := core.PartitionAddrs(relay.addrs, *g.def); len(removed) > 0 { // another group may get them, on this host too
		return false
	}
	return relay.connCount > 0 && g.Now < relay.until && g.def.KeepFor > 0 && !g.deleted && (g.prevOwner.id == g.Self.ID || g.isOwner()) &&
		!g.groups.SkipConnectionWait && !g.groups.isFenceMissing() && g.groups.manualReleaseUntil <= g.Now
}

// forsaken notes that nothing of the connections is left here, or tries again.
func (h *Groups) onRelayStopped(ev core.RelayStopped) {
	g := h.byName[ev.Group]
	if g == nil || g.relay.stopGen != ev.Gen {
		return
	}
	h.SetProblem("connections of "+ev.Group+" that went on here cannot be ended, and the fence stays until they are", ev.Err)
	if ev.Err == nil {
		g.LogForGroup(core.Info, "no connection of the group goes on here any more")
		g.relay = relayState{}
		g.MarkDirty()
		return
	}
	g.relay.stopGen, g.relay.until = 0, h.Now
	g.WakeAt(h.Now.Add(removeRetryInterval))
}
