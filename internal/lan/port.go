package lan

import (
	"fmt"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/hello"
)

const (
	// openRetryInterval is the delay before retrying an interface whose socket could not be opened.
	openRetryInterval = 5 * time.Second
	// minSocketCapacity is how many frames a hello socket holds even if the driver charges a whole
	// 4 KiB page for each. If that many were queued, the kernel may have discarded further ones.
	minSocketCapacity = 24
	// minMissedHellos is how many of a peer's hellos fall into the shortest silence that is a loss.
	minMissedHellos = int32(hello.LostAfter/hello.Interval) - 1
	// faultMemory is how long the start of a fault is remembered. By then the periodic hellos have
	// noticed the fault, if it affects the LAN.
	faultMemory = 2 * hello.LostAfter
)

// A Port is the state machine of one interface. Node.Configure creates it.
type Port struct {
	config     core.HelloLink // Gen is zero while the port is disabled
	open       bool           // the caller has a socket for the port
	framesRead int            // since the last step

	monitor      hello.LANMonitor
	monitorDueAt election.Instant
	state        hello.State              // as last reported
	lostAt       election.Instant         // when the state last became hello.Lost; zero once that loss is counted
	lastFrames   map[portID]numberedFrame // of the peers' ports; unlike the loss meter, it outlasts any silence
	pausedHellos int32                    // how many hellos of each peer have fallen into this node's pauses
	returns      returnTracker

	loss        lossMeter
	lossDueAt   election.Instant // zero while the socket is closed
	testingLoss bool             // test frames are being sent on the LAN

	burst burstTest // runs only while the socket is open
	// When a path between the nodes on this LAN was reported as failed, and when it still worked.
	pathFailedAt, pathWorkedAt election.Instant
}

// A numberedFrame records the sequence number and the arrival of a peer's frame.
type numberedFrame struct {
	seq          uint32
	at           election.Instant
	pausedHellos int32 // Port.pausedHellos at that time
}

// Actions lists what the caller of Node.Step must do for one port, in this order.
type Actions struct {
	Port *Port
	// BurstFrame is broadcast unless nil. An error is ignored.
	BurstFrame *hello.Hello
	// Frame is a hello or a loss test frame, and is broadcast unless nil. On an error, call
	// CloseSocket.
	Frame  *hello.Hello
	Events []core.Event // to post to the agent
	Ping   bool         // ping the neighbours, and call RecordReply if one replies

	report burstReport
}

// A PathFailure is the failure of a path to another node.
type PathFailure struct {
	Own      netip.Addr       // this node's address on that path, if known
	WorkedAt election.Instant // a time at which the path still worked
}

func (p *Port) configure(now election.Instant, node core.SetHelloLinks, link core.HelloLink) {
	if p.config.Gen != link.Gen || p.config.MAC != link.MAC {
		p.CloseSocket()
	}
	if p.config.Gen != link.Gen {
		p.begin(now)
	}
	p.config = link
	p.monitorDueAt = now

	p.monitor.Cluster = node.Cluster
	p.monitor.Self = node.Self
	p.monitor.Nodes = node.Nodes
	p.monitor.Asks = link.HasPeers

	p.loss.node = node.Self
	p.loss.nodes = node.Nodes
	p.loss.port = newPortID(node.Self, link)

	p.burst.self = node.Self
	p.burst.nodes = node.Nodes
	p.burst.lease = node.Lease
}

// begin forgets what is known about the LAN, except for the flap damping state.
func (p *Port) begin(now election.Instant) {
	p.monitor.Begin(now)
	p.state = 0
	p.lastFrames = map[portID]numberedFrame{}
}

// newPortID returns an ID that stays the same across restarts, so that the peers' measurements
// remain valid.
func newPortID(node hello.ShortID, link core.HelloLink) portID {
	id := fnv.New32a()
	id.Write(fmt.Appendf(nil, "%d %s %v", node, link.Link, link.MAC))
	return portID(id.Sum32())
}

func (p *Port) disable() {
	p.CloseSocket()
	p.config.Gen = 0
}

// Config returns the latest configuration of the port. Its Gen is zero if the port is disabled.
func (p *Port) Config() core.HelloLink { return p.config }

// IsEnabled reports whether the latest call of Node.Configure listed the interface.
func (p *Port) IsEnabled() bool { return p.config.Gen != 0 }

// CarriesVIP reports whether the VIP belongs on this interface.
func (p *Port) CarriesVIP(vip netip.Addr) bool {
	return slices.ContainsFunc(p.config.Networks, func(n netip.Prefix) bool { return n.Addr() == vip })
}

// IsPaired reports whether this host and peer have recently received each other's hellos.
func (p *Port) IsPaired(peer hello.ShortID, now election.Instant) bool {
	return p.monitor.IsPaired(peer, now)
}

// IsOpen reports whether the port has a socket that the caller must keep.
func (p *Port) IsOpen() bool { return p.open }

// NeedsSocket reports whether the caller must open a socket, and call SocketOpened or OpenFailed,
// before the step at now.
func (p *Port) NeedsSocket(now election.Instant) bool { return !p.open && p.isDue(now) }

// SocketOpened records that the port has a socket.
func (p *Port) SocketOpened() { p.open = true }

// OpenFailed records that no socket could be opened. It returns the event that tells the agent that
// the LAN cannot be monitored.
func (p *Port) OpenFailed(now election.Instant) core.HelloResult {
	p.begin(now)
	p.monitorDueAt = now.Add(openRetryInterval)
	return core.HelloResult{Link: p.config.Link, Gen: p.config.Gen}
}

// CloseSocket gives up the socket, for example after an error. The port asks for a new one when its
// next hello is due.
func (p *Port) CloseSocket() {
	p.open = false
	p.framesRead = 0
	p.burst.stop()
	p.lossDueAt = 0
	p.testingLoss = false
	p.loss.ignoreGaps()
}

// NeedsFrames reports whether the caller must pass all frames in the socket to Receive before the
// step at now.
func (p *Port) NeedsFrames(now election.Instant) bool { return p.open && p.isDue(now) }

// Receive processes a frame that arrived at the given time.
func (p *Port) Receive(at election.Instant, frame hello.Hello) {
	wasPaired := p.monitor.IsPaired(frame.From, at)
	p.monitor.Receive(at, frame)
	if !wasPaired && p.monitor.IsPaired(frame.From, at) {
		p.returns.recordPairing()
	}
	p.receiveExtension(at, frame.Extension)
	p.framesRead++
	if p.framesRead >= minSocketCapacity {
		p.loss.ignoreGaps()
	}
}

// checkMissedHellos counts a silence as a loss of the LAN if a peer's sequence numbers show that the
// peer kept sending. With a single network this is the only evidence of a flapping port: the node
// loses its peers together with the LAN, and so does not probe. Conversely, a silence is no loss if
// the numbers show that the peer was paused, or has restarted. With a long lease, this node goes on probing
// for a peer that has crashed, and has counted the loss by then.
func (p *Port) checkMissedHellos(at election.Instant, f lossFrame) {
	if f.node == p.loss.node || !slices.Contains(p.loss.nodes, f.node) {
		return
	}
	last, known := p.lastFrames[f.port]
	missed := int32(f.seq-last.seq) - 1
	hasRestarted := missed < 0 // a process starts at 1
	if hasRestarted {
		missed = int32(f.seq) - 1
	}
	missedWhileRunning := missed - (p.pausedHellos - last.pausedHellos)
	// A neighbour's reply can end the loss before the first frame arrives.
	wasLost := known && p.lostAt > last.at
	switch {
	case wasLost && missedWhileRunning >= minMissedHellos:
		p.lostAt = 0
		p.monitor.CountLoss(at)
	case wasLost && (missed == 0 || hasRestarted) && at.Sub(last.at) >= hello.LostAfter:
		p.monitor.WithdrawLoss(last.at)
	}
	if known || len(p.lastFrames) < maxMeteredPorts {
		p.lastFrames[f.port] = numberedFrame{f.seq, at, p.pausedHellos}
	}
}

// RecordOverflow records that frames may have been dropped because too many arrived.
func (p *Port) RecordOverflow(now election.Instant) {
	p.monitor.RecordOverflow(now)
	p.burst.recordOverflow()
	p.loss.ignoreGaps()
}

// RecordReply records a neighbour's reply to a ping. gen is the port's Gen at the start of the ping:
// a reply from before a loss of carrier proves nothing.
func (p *Port) RecordReply(now election.Instant, gen uint64) {
	if gen == p.config.Gen {
		p.monitor.RecordReply(now)
		p.burst.recordReply(now)
	}
}

// CanSuspect reports whether Suspect has any effect. The burst test needs a socket and a peer.
func (p *Port) CanSuspect() bool { return p.open && p.config.HasPeers }

// Suspect starts the burst test, because a path to another node has failed. subnets are those of
// the interface's own addresses.
func (p *Port) Suspect(now election.Instant, f PathFailure, subnets []netip.Prefix) {
	if !p.CanSuspect() {
		return
	}
	p.burst.suspect(now)
	// The failure dates the fault only if the path uses this LAN. The first peer to notice counts.
	hasOwn := func(n netip.Prefix) bool { return n.Contains(f.Own) }
	usesLAN := !f.Own.IsLinkLocalUnicast() && slices.ContainsFunc(slices.Concat(p.config.Networks, subnets), hasOwn)
	if usesLAN && p.ReachableAt(now) == 0 {
		p.pathWorkedAt = f.WorkedAt
		p.pathFailedAt = now
	}
}

// ReachableAt returns a time just before the current fault of the LAN, or zero if none is known.
func (p *Port) ReachableAt(now election.Instant) election.Instant {
	if p.burst.provenAt >= p.pathFailedAt || now.Sub(p.pathFailedAt) > faultMemory {
		return 0
	}
	return p.pathWorkedAt
}

// SuspectLoss starts a loss test of a node because of other evidence, such as an unanswered probe.
func (p *Port) SuspectLoss(node hello.ShortID) { p.loss.suspect(node) }

// LossyPaths returns the paths whose packet loss is blamed on this port.
func (p *Port) LossyPaths() []LossyPath {
	if !p.open {
		return nil
	}
	return p.loss.lossyPaths()
}

// dueAt returns when the port must run next, or zero if it is disabled.
func (p *Port) dueAt() election.Instant {
	if !p.IsEnabled() {
		return 0
	}
	return core.Earliest(p.monitorDueAt, p.lossDueAt, p.burst.dueAt)
}

func (p *Port) isDue(now election.Instant) bool {
	return p.IsEnabled() && (p.isMonitorDue(now) || now >= p.dueAt())
}

// isMonitorDue is true slightly early, so that the ports of a node share their wakeups.
func (p *Port) isMonitorDue(now election.Instant) bool {
	return now >= p.monitorDueAt.Add(-hello.MaxEarlySend)
}

// step runs the algorithms that are due. The burst test comes first, so that the monitor reports
// its verdict in the same step.
func (p *Port) step(now election.Instant, testInterval time.Duration) Actions {
	do := Actions{Port: p}
	p.framesRead = 0
	if p.burst.isDue(now) {
		p.stepBurst(now, &do)
	}
	switch {
	case p.isMonitorDue(now):
		p.stepMonitor(now, &do)
		p.scheduleLoss(now, testInterval)
	case p.open && now >= p.lossDueAt:
		p.stepLoss(now, &do)
		p.scheduleLoss(now, testInterval)
	}
	if p.returns.takeEvent(now) {
		do.Events = append(do.Events, core.LANReachableAgain{Link: p.config.Link})
	}
	return do
}

func (p *Port) stepBurst(now election.Instant, do *Actions) {
	round := p.burst.runRound(now)
	do.BurstFrame = p.frameWithoutSender(round.frame.encode())
	do.Ping = round.ping
	do.report = round.report
	if round.cutOff {
		p.monitor.RecordLoss(now)
		p.monitorDueAt = now
	}
}

func (p *Port) stepMonitor(now election.Instant, do *Actions) {
	_, testing := p.loss.step(now) // updates the suspects that the hello lists
	p.testingLoss = testing && p.open
	result := p.monitor.Step(now)
	p.monitorDueAt = result.Next
	if result.Pause > 0 {
		p.recordPause(result.Pause)
	}
	do.Ping = do.Ping || result.Ask
	if result.Say != nil {
		do.Frame = result.Say
		do.Frame.Extension = p.loss.nextFrame(now).encode()
	}
	if result.News != nil {
		p.returns.recordStateChange(p.state, result.News.State)
		p.state = result.News.State
		if p.state == hello.Lost {
			p.lostAt = now
		}
		do.Events = append(do.Events, core.HelloResult{
			Link:        p.config.Link,
			Gen:         p.config.Gen,
			Status:      *result.News,
			ReachableAt: p.ReachableAt(now),
			Resuming:    p.monitor.IsResuming(),
		})
	}
}

// recordPause excuses the frames that were sent during a pause: a hypervisor may drop those for a
// virtual machine that does not run. late is hello.Actions.Pause. The pause may have begun up to
// one hello.Interval earlier.
func (p *Port) recordPause(late time.Duration) {
	p.pausedHellos += int32(late/hello.Interval) + 1
	p.loss.ignoreGaps()
}

// stepLoss runs the loss meter between two hellos.
func (p *Port) stepLoss(now election.Instant, do *Actions) {
	sendTest, testing := p.loss.step(now)
	p.testingLoss = testing
	if sendTest {
		do.Frame = p.frameWithoutSender(p.loss.nextFrame(now).encode())
	}
}

// scheduleLoss sets the time of the next stepLoss. A small, healthy cluster needs none between two
// hellos. A large one does, to keep the socket well below minSocketCapacity.
func (p *Port) scheduleLoss(now election.Instant, testInterval time.Duration) {
	if !p.open {
		return
	}
	interval := hello.Interval * (minSocketCapacity / 2) / time.Duration(max(len(p.loss.nodes), 1))
	if p.testingLoss {
		interval = min(interval, testInterval)
	}
	p.lossDueAt = now.Add(interval)
}
