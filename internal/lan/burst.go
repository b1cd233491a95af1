package lan

import (
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/hello"
)

// The burst test decides within a fraction of a lease whether this host alone is cut off from a
// client LAN. An owner with a second network keeps its lease when it loses that LAN, and the
// periodic hellos would take seconds to notice.
//
// A test begins when a path between two nodes fails, and proceeds in short rounds:
//
//  1. The node broadcasts a frame in each round, listing the nodes whose frames it has just
//     received. Finding itself listed proves two-way traffic, and ends its suspicion.
//  2. Without that proof it pings its neighbours, and reports doubt over the cluster network.
//  3. A node that receives doubt joins the test, and reports reach in each round in which it has
//     fresh proof of its own.
//  4. A node is cut off once it has received reach for several rounds in a row without any proof.
//
// The verdict thus needs evidence that the LAN worked for another node while it failed for this one.
// A LAN that fails or flaps for all nodes yields none, however far apart they notice the fault.
// Rounds are counted instead of timed, so a paused process does not blame the LAN.

// Durations, in rounds.
const (
	echoRounds    = 2  // for a frame to reach a peer, and to be listed in that peer's next frame
	pingRounds    = 3  // between two pings
	freshRounds   = 4  // for which a frame, a proof or a report counts
	verdictRounds = 8  // of reportReach; twice freshRounds, so that a single proof is not enough
	maxRounds     = 60 // after which a suspicion is left to the periodic hellos
)

// duplicateWindow is how long the time of a peer's last report is kept. Each report arrives on both
// networks, and on a congested one much later. The limit allows for a reboot, which resets the clock.
const duplicateWindow = 30 * time.Second

// A burstReport is what a node tells all peers about a LAN in one round.
type burstReport uint8

// The reports, which are sent as numbers. Zero means that there is nothing to send.
const (
	reportDoubt burstReport = iota + 1 // the sender gets no replies
	reportReach                        // the sender has just exchanged frames with another host
)

// burstActions lists what the caller of runRound must do.
type burstActions struct {
	frame  burstFrame  // to broadcast
	ping   bool        // ping the neighbours, and call recordReply if one replies
	report burstReport // to pass to receiveReport on all peers, over the cluster network
	cutOff bool        // the verdict
}

// A burstTest runs the test on one interface.
type burstTest struct {
	self  hello.ShortID
	nodes []hello.ShortID // frames and reports of other nodes are ignored
	lease time.Duration

	dueAt      election.Instant // of the next round; zero if no test is running
	round      int              // rounds completed in this test
	lastRound  int              // the test ends after this round, unless a suspicion remains
	provenAt   election.Instant // when frames last passed in both directions
	echoedAt   election.Instant // when a peer's frame last listed this node
	askedAt    election.Instant // when reportDoubt last arrived
	frameAt    map[hello.ShortID]election.Instant
	lastReport map[hello.ShortID]reportTimes
	suspicion  suspicion
}

// A suspicion is the state of this node's own doubt about the LAN.
type suspicion struct {
	since     election.Instant // zero if there is none
	rounds    int
	reachAt   election.Instant // when reportReach last arrived
	newReach  bool             // reportReach has arrived since the last round
	confirmed int              // rounds with reportReach since the last gap
}

type reportTimes struct{ sent, received election.Instant }

const (
	// roundsPerLease makes a verdict take about a fifth of the lease.
	roundsPerLease = 60
	// minRound leaves a busy peer time to reply.
	minRound = 8 * time.Millisecond
	// maxRound keeps the verdict fast if the lease is long.
	maxRound = 25 * time.Millisecond
)

// interval returns the length of a round. A verdict takes about 12 rounds, and all nodes
// together broadcast at most 1,000 frames per second.
func (b *burstTest) interval() time.Duration {
	byLease := min(max(b.lease/roundsPerLease, minRound), maxRound)
	return max(byLease, time.Duration(len(b.nodes))*time.Millisecond)
}

func (b *burstTest) isFresh(at, now election.Instant) bool {
	return at != 0 && now.Sub(at) < freshRounds*b.interval()
}

func (b *burstTest) isPeer(node hello.ShortID) bool {
	return node != b.self && slices.Contains(b.nodes, node)
}

// suspect starts a test, because a path to another node has failed.
func (b *burstTest) suspect(now election.Instant) {
	if b.suspicion.since == 0 {
		b.suspicion.since = now
	}
	b.suspicion.rounds = min(b.suspicion.rounds, echoRounds)
	b.keepRunning(now)
}

// stop abandons a running test.
func (b *burstTest) stop() {
	b.dueAt = 0
	b.suspicion = suspicion{}
}

func (b *burstTest) keepRunning(now election.Instant) {
	if b.dueAt == 0 {
		b.dueAt = now
		b.round = 0
	}
	b.lastRound = b.round + freshRounds
}

// receiveFrame processes a frame that arrived at the given time.
func (b *burstTest) receiveFrame(at election.Instant, f burstFrame) {
	if !b.isPeer(f.from) {
		return
	}
	if b.frameAt == nil {
		b.frameAt = map[hello.ShortID]election.Instant{}
	}
	b.frameAt[f.from] = at
	if slices.Contains(f.received, b.self) {
		b.echoedAt = at
		b.recordReply(at)
	}
}

// recordReply records that a neighbour replied to a ping at the given time.
func (b *burstTest) recordReply(at election.Instant) {
	b.provenAt = max(b.provenAt, at)
	if at >= b.suspicion.since {
		b.suspicion = suspicion{}
	}
}

// recordOverflow records that frames may have been dropped because too many arrived.
func (b *burstTest) recordOverflow() { b.suspicion.confirmed = 0 }

// receiveReport processes a peer's report. sentAt is on the peer's clock.
func (b *burstTest) receiveReport(now election.Instant, from hello.ShortID, sentAt election.Instant, r burstReport) {
	maps.DeleteFunc(b.lastReport, func(_ hello.ShortID, t reportTimes) bool {
		return now.Sub(t.received) > duplicateWindow
	})
	if !b.isPeer(from) || sentAt <= b.lastReport[from].sent {
		return
	}
	if b.lastReport == nil {
		b.lastReport = map[hello.ShortID]reportTimes{}
	}
	b.lastReport[from] = reportTimes{sent: sentAt, received: now}
	switch s := &b.suspicion; {
	case r == reportDoubt:
		b.askedAt = now
		b.keepRunning(now)
	case r == reportReach && s.rounds > echoRounds:
		if !b.isFresh(s.reachAt, now) {
			s.confirmed = 0
		}
		s.reachAt = now
		s.newReach = true
	}
}

func (b *burstTest) isDue(now election.Instant) bool { return b.dueAt != 0 && now >= b.dueAt }

// runRound runs the round that is due. Every frame received so far must have been passed to
// receiveFrame first.
func (b *burstTest) runRound(now election.Instant) (do burstActions) {
	maps.DeleteFunc(b.frameAt, func(_ hello.ShortID, at election.Instant) bool { return !b.isFresh(at, now) })
	do.frame = burstFrame{from: b.self, received: slices.Sorted(maps.Keys(b.frameAt))}
	isAsked := b.isFresh(b.askedAt, now)
	if b.suspicion.since != 0 {
		do.report, do.cutOff = b.suspicion.advance()
	}
	if isAsked && b.isFresh(b.provenAt, now) {
		do.report = reportReach
	}
	needsProof := do.report == reportDoubt || isAsked && !b.isFresh(b.echoedAt, now)
	do.ping = needsProof && b.round%pingRounds == echoRounds

	b.round++
	b.dueAt = now.Add(b.interval())
	if b.suspicion.since == 0 && b.round >= b.lastRound {
		b.dueAt = 0
	}
	return do
}

// advance counts a round without proof.
func (s *suspicion) advance() (r burstReport, cutOff bool) {
	s.rounds++
	if s.newReach {
		s.newReach = false
		s.confirmed++
	}
	cutOff = s.confirmed >= verdictRounds
	switch {
	case cutOff || s.rounds >= maxRounds:
		*s = suspicion{}
	case s.rounds > echoRounds:
		r = reportDoubt
	}
	return r, cutOff
}
