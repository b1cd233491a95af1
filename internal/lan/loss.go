package lan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/hello"
)

// The loss meter measures packet loss between the nodes on one client LAN. Its results never affect
// ownership.
//
// Each hello carries a sequence number. Only a gap in those numbers counts as loss, and silence
// does not, so a node that is paused, restarted or too old to number its hellos causes none. One
// hello per second is too little for a timely verdict. A node that sees a gap therefore lists the
// sender as a suspect, which then sends test frames until the suspicion ends. The same lists tell
// every node which paths are lossy, and so whether its own port is what those have in common.

const (
	// lossTestInterval is the time between two test frames on a LAN. All suspects share that rate.
	lossTestInterval = 50 * time.Millisecond
	// silenceLimit is the silence after which a peer's sequence starts over, and its requests for
	// test frames end. After peerTTL, the loss to and from the peer is forgotten too.
	silenceLimit = 5 * time.Second
	peerTTL      = 30 * time.Second
	// maxMeteredPorts limits the ports that a lossMeter tracks.
	maxMeteredPorts = 1024
)

// A lossMeter measures the loss on one interface.
type lossMeter struct {
	node  hello.ShortID
	port  portID
	nodes []hello.ShortID // frames of other nodes are ignored

	seq      uint32
	lastSent election.Instant
	peers    map[portID]*meteredPort
	suspects []suspect // this port's list, as of the last step

	blamed    bool             // this port reports the loss as its own
	tiedSince election.Instant // see tieDelay; zero if there is no tie
}

// A meteredPort is a port of another node.
type meteredPort struct {
	latest     lossFrame
	receivedAt election.Instant
	ignoreGap  bool // this host itself may have discarded the frames after latest
	inbound    gapDetector
}

// nextFrame returns the extension for a hello or test frame that is sent now.
func (m *lossMeter) nextFrame(now election.Instant) lossFrame {
	m.seq++
	m.lastSent = now
	return lossFrame{node: m.node, port: m.port, seq: m.seq, suspects: m.suspects}
}

// receive processes the extension of a hello or test frame that arrived at the given time.
func (m *lossMeter) receive(at election.Instant, f lossFrame) {
	if f.node == m.node || !slices.Contains(m.nodes, f.node) {
		return
	}
	p := m.peers[f.port]
	if p == nil {
		m.addPeer(at, f)
		return
	}
	if at.Sub(p.receivedAt) < silenceLimit {
		ahead := int(int32(f.seq - p.latest.seq))
		if ahead <= 0 { // a duplicate, or the peer has restarted
			return
		}
		if ahead == 1 || !p.ignoreGap {
			p.inbound.record(ahead - 1)
		}
	}
	p.latest = f
	p.receivedAt = at
	p.ignoreGap = false
}

func (m *lossMeter) addPeer(at election.Instant, f lossFrame) {
	if m.peers == nil {
		m.peers = map[portID]*meteredPort{}
	}
	if len(m.peers) < maxMeteredPorts {
		m.peers[f.port] = &meteredPort{latest: f, receivedAt: at}
	}
}

// ignoreGaps records that this host may have discarded frames, because it was paused, or its socket
// was full or closed. A gap before the next frame of each peer then does not count.
func (m *lossMeter) ignoreGaps() {
	for _, p := range m.peers {
		p.ignoreGap = true
	}
}

// suspect requests test frames from a node because of other evidence, such as an unanswered probe.
func (m *lossMeter) suspect(node hello.ShortID) {
	for _, p := range m.peers {
		if p.latest.node == node {
			p.inbound.suspect()
		}
	}
}

// step evaluates the frames received so far. It reports whether a test frame is due, and whether
// any port on the LAN is being tested. During a test, call step once per lossTestInterval.
func (m *lossMeter) step(now election.Instant) (sendTest, testing bool) {
	maps.DeleteFunc(m.peers, func(_ portID, p *meteredPort) bool { return now.Sub(p.receivedAt) > peerTTL })
	m.updateSuspects()
	m.updateBlame(now)

	tested := map[portID]bool{}
	for id, p := range m.peers {
		if now.Sub(p.receivedAt) >= silenceLimit {
			continue
		}
		if p.inbound.isSuspicious() {
			tested[id] = true
		}
		for _, s := range p.latest.suspects {
			tested[s.port] = true
		}
	}
	interval := time.Duration(len(tested)) * lossTestInterval
	return tested[m.port] && now.Sub(m.lastSent) >= interval, len(tested) > 0
}

// updateSuspects lists the peers from which frames are missing, the worst first.
func (m *lossMeter) updateSuspects() {
	var all []suspect
	for id, p := range m.peers {
		if p.inbound.isSuspicious() {
			all = append(all, suspect{id, p.inbound.percent()})
		}
	}
	slices.SortFunc(all, func(a, b suspect) int {
		return cmp.Or(cmp.Compare(b.percent, a.percent), cmp.Compare(a.port, b.port))
	})
	m.suspects = all[:min(len(all), maxSuspects)]
}
