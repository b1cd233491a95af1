package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
)

// A deadlineBasis records the conditions under which a host last changed the deadline of a VIP.
type deadlineBasis struct {
	holdConfigured bool // the host's cluster configuration had on_quorum_loss: hold
	unconfirmed    bool // no majority was reachable
}

// allowsDualOwners reports whether h and o are allowed to serve VIP a at the same time.
func (w *World) allowsDualOwners(a int, h, o *host) bool {
	if w.now < max(h.overdueUntil, o.overdueUntil) {
		return true
	}
	may := w.canHoldAlongside(a, h, o) || w.canHoldAlongside(a, o, h)
	if may && w.placement != nil {
		w.placement.coverage["both"]++
	}
	return may
}

// canHoldAlongside reports whether h may keep serving VIP a while other serves it too. That
// requires that h could not reach a majority and that both hosts serve under a cluster
// configuration with on_quorum_loss: hold. A host whose configuration guarantees a single owner
// must be the only one. The exception is when h was removed from the cluster: the operator then
// vouched that h was stopped, unless Env.RemovedMayRun is set.
func (w *World) canHoldAlongside(a int, h, other *host) bool {
	_, removed := w.state(other).Retired[h.node.ID]
	return h.basis[a].holdConfigured && h.basis[a].unconfirmed &&
		(other.basis[a].holdConfigured || removed && !w.env.RemovedMayRun)
}

// recordDeadlineBasis records the conditions under which h is changing the deadline of VIP a.
func (w *World) recordDeadlineBasis(h *host, a int) {
	h.basis[a] = deadlineBasis{}
	for _, g := range h.agent.Core().Shared.State.Document.Groups {
		if g.OnQuorumLoss != fsm.QuorumLossHold || !slices.Contains(g.Addrs(), Addresses[a].Addr()) {
			continue
		}
		window := time.Duration(float64(h.w.env.renewInterval(h.lease)*5/4)*0.99) - 2*time.Millisecond
		reachable := 0
		voters := w.raft.Voters(h.i).Last
		for _, o := range w.hosts {
			if voters.Has(o.node.ID) && (o == h || w.now-h.lastReceived[o.i] < window) {
				reachable++
			}
		}
		h.basis[a] = deadlineBasis{
			holdConfigured: true,
			unconfirmed:    reachable < voters.Majority() || w.now-h.thawedAt < h.lease,
		}
	}
}
