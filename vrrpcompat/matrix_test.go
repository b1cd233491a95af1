package vrrpcompat

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// The priorities of the takeover scenarios. The peer has the higher address, so it wins a tie.
const (
	peerLow        Priority = 100
	matrixPriority Priority = 254
	peerHigh                = PriorityOwner
)

// TestMatrixTimeBounds runs the takeover scenarios of TestMatrix in tests/e2e/interop in one
// sequence and in virtual time, where their time bounds hold exactly. The other router is a Router.
func TestMatrixTimeBounds(t *testing.T) {
	for _, v := range []VirtualRouter{virtual2(), virtual3()} {
		for _, clustered := range []bool{false, true} {
			t.Run(fmt.Sprintf("version=%d,cluster=%t", v.Version, clustered), func(t *testing.T) {
				for seed := range uint64(50) {
					m := &matrixLAN{lan: newLAN(t, seed), virtual: v, clustered: clustered, seed: seed}
					m.runScenarios()
				}
			})
		}
	}
}

// A matrixLAN has quorate and one other router.
type matrixLAN struct {
	*lan
	virtual       VirtualRouter
	clustered     bool // quorate is the owner in a cluster, instead of a standalone router
	seed          uint64
	quorate, peer *lanHost
}

func (m *matrixLAN) runScenarios() {
	m.quorate = m.addRouter(RouterConfig{Virtual: m.virtual, Priority: matrixPriority, Preempt: true})
	m.peer = m.addRouter(RouterConfig{Virtual: m.virtual, Priority: peerLow, Preempt: true})
	// A takeover takes one down interval at most. After priority 0, it takes only the skew time.
	const afterSilence, afterRelease, afterAdvert = 4 * sec, sec, sec

	m.startQuorate()
	m.expect("quorate starts", m.quorate, afterSilence, 0)
	m.startPeer(peerLow)
	m.expect("a peer with a lower priority starts", m.quorate, 0, 0)
	m.stopQuorate()
	m.expect("quorate stops", m.peer, afterRelease, 0)
	m.startQuorate()
	m.expect("quorate returns", m.quorate, afterSilence, lanDelay)
	m.startPeer(peerHigh)
	m.expect("a peer with a higher priority starts", m.peer, lanDelay, lanDelay)
	m.peer.partitioned = true
	m.expect("the peer is partitioned", m.quorate, afterSilence, 0)
	m.peer.partitioned = false
	m.expect("the partition heals", m.peer, afterAdvert, afterAdvert)
	m.step(m.peer, Shutdown{})
	m.expect("the peer stops", m.quorate, afterRelease, 0)
	m.startPeer(matrixPriority)
	m.expect("a peer with the same priority starts", m.quorate, 0, 0)
	m.peer.partitioned = true
	m.expect("the peer with the same priority is partitioned", m.quorate, 0, 0)
	m.peer.partitioned = false
	m.expect("the partition heals with two Active routers", m.peer, afterAdvert, afterAdvert)
}

func (m *matrixLAN) startQuorate() {
	if !m.clustered {
		m.step(m.quorate, Startup{})
		return
	}
	config := YieldGateConfig{Virtual: m.virtual, Priority: matrixPriority, Outranked: PolicyYield, Listen: sec}
	m.quorate.machine = &advertisingGate{YieldGate: must.Get(NewYieldGate(m.now, config))(m.t)}
	m.step(m.quorate, LinkUp{m.quorate.addr})
}

func (m *matrixLAN) stopQuorate() {
	if !m.clustered {
		m.step(m.quorate, Shutdown{})
		return
	}
	// In a cluster, the agent sends the last advert.
	m.send(m.quorate, PriorityRelease)
	m.quorate.serving = false
	m.step(m.quorate, SetServing{false})
}

// startPeer replaces the other router, which must not be Active, with one of the given priority.
func (m *matrixLAN) startPeer(p Priority) {
	m.peer.machine = must.Get(NewRouter(RouterConfig{Virtual: m.virtual, Priority: p, Preempt: true}))(m.t)
	m.step(m.peer, LinkUp{m.peer.addr})
	m.step(m.peer, Startup{})
}

// expect checks that only want is serving after the time within, and for several down intervals
// afterwards. Before that, both routers may serve for maxOverlap. Each bound is extended by a round
// trip.
func (m *matrixLAN) expect(scenario string, want *lanHost, within, maxOverlap time.Duration) {
	m.t.Helper()
	const roundTrip = 2 * lanDelay
	if overlap := m.run(within + roundTrip); overlap > maxOverlap+roundTrip {
		m.t.Fatalf("seed %d, %s: both routers served for %v, want at most %v", m.seed, scenario, overlap, maxOverlap)
	}
	// The random length makes the next scenario begin at any point between two adverts.
	end := m.now.Add(10*sec + time.Duration(m.r.Int64N(int64(sec))))
	for m.now < end {
		if !want.serving || m.countServing() != 1 {
			m.t.Fatalf("seed %d, %s: %d routers are serving, and %v serving = %t; want only that router after %v",
				m.seed, scenario, m.countServing(), want.addr, want.serving, within)
		}
		m.run(min(100*ms, end.Sub(m.now)))
	}
}
