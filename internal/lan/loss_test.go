package lan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vipctl/hello"
)

// A lossLab runs several Nodes in virtual time.
type lossLab struct {
	t       *testing.T
	rng     *rand.Rand
	now     election.Instant
	nodes   []*labNode
	tags    map[string]hello.ShortID
	config  core.SetHelloLinks
	bridged bool     // all interfaces are on the same LAN
	changes []string // "+n1" when n1 begins to report loss, and "-n1" when it ceases to
}

type labNode struct {
	lab             *lossLab
	name            string
	node            *Node
	sockets         map[string]*labSocket
	wakeAt          election.Instant
	lossOut, lossIn float64
	oldVersion      bool
	reporting       bool
	testFrames      int
	states          []hello.State      // as reported to the agent
	returns         []election.Instant // the times of the core.LANReachableAgain events
	hasNeighbour    bool               // a neighbour replies to pings
	frames, steps   int
}

type labSocket struct {
	node  *labNode
	link  string
	queue []labFrame
}

type labFrame struct {
	hello.Hello
	at election.Instant
}

func newLossLab(t *testing.T, seed, nodes, links int) *lossLab {
	l := &lossLab{t: t, rng: rand.New(rand.NewPCG(uint64(seed), 1)), tags: map[string]hello.ShortID{}}
	l.now = election.Instant(time.Hour)
	for i := range links {
		l.config.Links = append(l.config.Links, core.HelloLink{Link: fmt.Sprint("eth", i), Gen: 1})
	}
	for i := 1; i <= nodes; i++ {
		n := &labNode{lab: l, name: fmt.Sprint("n", i)}
		l.nodes = append(l.nodes, n)
		l.tags[n.name] = hello.ShortID(i)
		l.config.Nodes = append(l.config.Nodes, hello.ShortID(i))
	}
	for _, n := range l.nodes {
		n.restart()
	}
	l.run(5 * time.Second)
	return l
}

func (n *labNode) restart() {
	n.sockets = map[string]*labSocket{}
	n.node = &Node{}
	config := n.lab.config
	config.Self = n.lab.tags[n.name]
	n.node.Configure(n.lab.now, config)
	n.pause(time.Second)
}

// setHasPeers tells the node whether other nodes are on its LANs.
func (n *labNode) setHasPeers(hasPeers bool) {
	config := n.node.config
	config.Links = slices.Clone(config.Links)
	for i := range config.Links {
		config.Links[i].HasPeers = hasPeers
	}
	n.node.Configure(n.lab.now, config)
}

// pause keeps the node from running for a random time up to limit.
func (n *labNode) pause(limit time.Duration) {
	n.wakeAt = n.lab.now.Add(time.Duration(n.lab.rng.Int64N(int64(limit))))
}

func (s *labSocket) broadcast(h hello.Hello) {
	const socketCapacity = 30
	l := s.node.lab
	s.node.frames++
	if h.From == 0 {
		s.node.testFrames++
	}
	if s.node.oldVersion {
		h.Extension = nil
	}
	if l.rng.Float64() < s.node.lossOut {
		return
	}
	frame := labFrame{must.Get(hello.Parse(h.Append(nil)))(l.t), l.now}
	for _, n := range l.nodes {
		for link, to := range n.sockets {
			connected := to != s && (link == s.link || l.bridged)
			if connected && len(to.queue) < socketCapacity && l.rng.Float64() >= n.lossIn {
				to.queue = append(to.queue, frame)
			}
		}
	}
}

func (n *labNode) step() {
	now := n.lab.now
	n.steps++
	for _, p := range n.node.Ports() {
		link := p.Config().Link
		if p.NeedsSocket(now) {
			n.sockets[link] = &labSocket{node: n, link: link}
			p.SocketOpened()
		}
		if s := n.sockets[link]; p.NeedsFrames(now) {
			for _, f := range s.queue {
				p.Receive(f.at, f.Hello)
			}
			s.queue = s.queue[:0]
		}
	}
	actions, _ := n.node.Step(now)
	for _, do := range actions {
		if do.Frame != nil {
			n.sockets[do.Port.Config().Link].broadcast(*do.Frame)
		}
		if do.Ping && n.hasNeighbour {
			do.Port.RecordReply(now, do.Port.Config().Gen)
		}
		for _, ev := range do.Events {
			switch ev := ev.(type) {
			case core.HelloResult:
				n.states = append(n.states, ev.State)
			case core.LANReachableAgain:
				n.returns = append(n.returns, now)
			}
		}
	}
	n.wakeAt = n.node.DueAt()
}

func (l *lossLab) run(d time.Duration) {
	for end := l.now.Add(d); l.now < end; l.now = l.now.Add(10 * time.Millisecond) {
		for _, n := range l.nodes {
			if l.now >= n.wakeAt {
				n.poll()
			}
		}
	}
}

func (n *labNode) poll() {
	l := n.lab
	n.step()
	reporting := slices.ContainsFunc(n.node.Ports(), func(p *Port) bool { return len(p.LossyPaths()) > 0 })
	switch {
	case reporting && !n.reporting:
		l.changes = append(l.changes, "+"+n.name)
	case !reporting && n.reporting:
		l.changes = append(l.changes, "-"+n.name)
	}
	n.reporting = reporting
}

// takeTestFrames returns the number of test frames since the previous call.
func (l *lossLab) takeTestFrames() (count int) {
	for _, n := range l.nodes {
		count += n.testFrames
		n.testFrames = 0
	}
	return count
}

// Loss must be reported once, by the right node, and end after the repair.
func TestLossIsReportedOnce(t *testing.T) {
	onlyN1 := []string{"+n1", "-n1"}
	for _, tt := range []struct {
		name         string
		nodes, links int
		out, in      float64
		maxRate      int // test frames per second
		clearsWithin time.Duration
		want         []string
	}{
		{"outbound", 3, 1, 0.2, 0, 20, 35 * time.Second, onlyN1},
		{"inbound", 3, 1, 0, 0.2, 20, 70 * time.Second, onlyN1},
		{"both directions", 3, 1, 0.2, 0.2, 20, 100 * time.Second, onlyN1},
		{"light", 3, 1, 0.07, 0, 20, 35 * time.Second, onlyN1},
		{"light inbound", 3, 1, 0, 0.07, 20, 70 * time.Second, onlyN1},
		{"heavy", 3, 1, 0.7, 0, 20, 35 * time.Second, onlyN1},
		{"two nodes", 2, 1, 0.2, 0, 20, 35 * time.Second, []string{"+n1", "+n2", "-n1", "-n2"}},
		{"many nodes", 8, 1, 0, 0.2, 20, 4 * time.Minute, onlyN1},
		{"many LANs", 3, 20, 0.2, 0, 100, 150 * time.Second, onlyN1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range tier.Size(1, 10) {
				const seconds = 300
				l := newLossLab(t, seed, tt.nodes, tt.links)
				bad := l.nodes[0]
				bad.lossOut = tt.out
				bad.lossIn = tt.in
				l.run(seconds * time.Second)
				if rate := l.takeTestFrames() / seconds; rate > tt.maxRate {
					t.Errorf("seed %d: %d test frames per second, want at most %d", seed, rate, tt.maxRate)
				}
				if !bad.reporting {
					t.Errorf("seed %d: n1 reports no loss before the repair, want a report", seed)
				}
				bad.lossOut = 0
				bad.lossIn = 0
				l.run(tt.clearsWithin)
				if got := slices.Sorted(slices.Values(l.changes)); !slices.Equal(got, tt.want) {
					t.Errorf("seed %d: changes of the reports = %v, want %v", seed, l.changes, tt.want)
				}
				l.takeTestFrames()
				l.run(10 * time.Second)
				if got := l.takeTestFrames(); got > 0 {
					t.Errorf("seed %d: %d test frames after the loss has cleared, want none", seed, got)
				}
			}
		})
	}
}

func TestLossDetectionTime(t *testing.T) {
	times := make([]time.Duration, tier.Size(200, 2000))
	for seed := range times {
		l := newLossLab(t, seed, 3, 1)
		l.nodes[0].lossOut = 0.2
		for ; len(l.changes) == 0 && times[seed] < time.Minute; times[seed] += time.Second {
			l.run(time.Second)
		}
	}
	slices.Sort(times)
	median := times[len(times)/2]
	slow := times[len(times)*95/100]
	if median > 10*time.Second || slow > 22*time.Second {
		t.Errorf("time to report 20%% loss: median %v, 95th percentile %v; want at most 10s and 22s", median, slow)
	}
}

func TestNoLossOnHealthyLAN(t *testing.T) {
	for _, tt := range []struct {
		name         string
		nodes, links int
		mayTest      bool             // test frames are expected
		disturb      func(n *labNode) // called for a random node every few seconds
	}{
		{"restarts", 3, 1, false, (*labNode).restart},
		{"short pauses", 3, 1, false, func(n *labNode) { n.pause(3 * time.Second) }},
		{"long pauses", 5, 1, false, func(n *labNode) { n.pause(time.Minute) }},
		{"full sockets", 40, 1, false, func(n *labNode) { n.pause(3 * time.Second) }},
		{"two interfaces on one LAN", 3, 2, false, func(n *labNode) { n.lab.bridged = true }},
		{"upgrades and downgrades", 3, 1, false, func(n *labNode) {
			n.oldVersion = !n.oldVersion
			n.restart()
		}},
		{"rare loss", 3, 1, true, func(n *labNode) { n.lossOut = 0.003 }},
		{"unanswered probes", 3, 1, true, func(n *labNode) { n.node.Port("eth0").SuspectLoss(1) }},
		{"total outages", 3, 1, true, func(n *labNode) {
			n.lossOut = 1
			n.lossIn = 1
			n.lab.run(time.Duration(n.lab.rng.Int64N(int64(6 * time.Second))))
			n.lossOut = 0
			n.lossIn = 0
			n.lab.run(5 * time.Second)
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			l := newLossLab(t, 1, tt.nodes, tt.links)
			for range tier.Size(50, 500) {
				tt.disturb(l.nodes[l.rng.IntN(tt.nodes)])
				l.run(3 * time.Second)
			}
			if len(l.changes) > 0 {
				t.Errorf("changes of the loss reports = %v, want none", l.changes)
			}
			if got := l.takeTestFrames(); got > 0 && !tt.mayTest {
				t.Errorf("the nodes sent %d test frames, want none", got)
			}
		})
	}
}
