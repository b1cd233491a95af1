package sim

import (
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/tests/sim/raftmodel"
)

// diskProbeInterval is how often an idle daemon tests its disk, as in election/raftnode.
const diskProbeInterval = 5 * time.Second

// A hungDisk is a disk whose writes do not return. The first write of Raft blocks its main loop.
// From then on the host neither votes, appends nor learns of commits. Heartbeats still pass, and a
// leader still sends the entries that it has, but processes no reply.
type hungDisk struct {
	stalled     bool // a write is pending
	raftBlocked bool // Raft's main loop is waiting for a write
	// heartbeatLeader is a leader of a later term, known only from its heartbeats.
	heartbeatLeader raftmodel.Leader
}

// hangDisk makes all writes of the host block until repairDisk. The daemon notices at its next write
// or disk probe.
func (h *host) hangDisk() {
	if h.hungDisk != nil {
		return
	}
	d := &hungDisk{}
	h.hungDisk = d
	h.afterIfAlive(h.w.jitter(0, diskProbeInterval), func() { h.stallWrite(d) })
}

// repairDisk ends the effect of hangDisk.
func (h *host) repairDisk() {
	if h.hungDisk == nil {
		return
	}
	h.hungDisk = nil
	h.post(core.DiskHealthChanged{})
	h.notifyLeader()
}

// stallWrite begins a write to d, and reports it to the agent once it has been pending for too long.
func (h *host) stallWrite(d *hungDisk) {
	if d.stalled {
		return
	}
	d.stalled = true
	h.afterIfAlive(protocol.DiskStall, func() {
		if h.hungDisk == d {
			h.post(core.DiskHealthChanged{Err: errDisk})
		}
	})
}

// tryRaftWrite reports whether the host's Raft server can write to its disk. If not, the server is
// blocked from now on.
func (h *host) tryRaftWrite() bool {
	d := h.hungDisk
	if d == nil {
		return true
	}
	d.raftBlocked = true
	h.stallWrite(d)
	return false
}

func (h *host) isRaftBlocked() bool { return h.hungDisk != nil && h.hungDisk.raftBlocked }

// isFollowerBlocked reports whether a hung disk keeps f from accepting the log of the leader l.
func (w *World) isFollowerBlocked(l, f *host) bool {
	if w.raft.Last(l.i) != w.raft.Last(f.i) || w.raft.Term(l.i) > w.raft.Term(f.i) {
		f.tryRaftWrite()
	}
	return f.isRaftBlocked()
}

// sendBareHeartbeat delivers a heartbeat of the leader l that bypasses the blocked main loop of f.
func (w *World) sendBareHeartbeat(l, f *host) {
	term := w.raft.Term(l.i)
	if term > w.raft.Term(f.i) {
		if d := f.hungDisk; term > d.heartbeatLeader.Term {
			d.heartbeatLeader = raftmodel.Leader{Server: l.i, Term: term}
		}
	} else if w.raft.Heartbeat(l.i, f.i, !l.isRaftBlocked()) == raftmodel.Accepted {
		f.raftState.lastLeaderContact = w.now
		l.raftState.acked[f.i] = w.now
	}
	f.notifyLeader()
	l.notifyLeader()
}

// knownLeader returns the leader that the host's Raft server reports to the agent.
func (h *host) knownLeader() raftmodel.Leader {
	l := h.w.raft.Leader(h.i)
	if d := h.hungDisk; d != nil && d.heartbeatLeader.Term > l.Term {
		return d.heartbeatLeader
	}
	return l
}
