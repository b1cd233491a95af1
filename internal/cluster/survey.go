package cluster

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/util/clock"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	connectTime = time.Second // for a connection to another node's port

	pings      = 25 // questions to each node in a survey
	maxSamples = 4 * pings
)

// A datagrams has the datagrams of one survey. They go by the nodes' own port, like those of leases.
type datagrams struct {
	nonce uint64
	self  fsm.InstanceID
	send  func(netip.AddrPort, []byte) error
	mu    sync.Mutex // guards everything below except the addresses
	ways  map[fsm.InstanceID]*way
}

// A way has what a survey finds out about the path to another node.
type way struct {
	to      netip.AddrPort
	refused string // why a connection could not be made
	sent    int
	heard   map[doctor.Kind]int
	trips   []doctor.ClockSample
	wall    []time.Duration // by how much the other node's time of day is ahead
}

// surveyed takes a datagram of a test, on the goroutine that takes leases.
func (n *Member) surveyed(from netip.AddrPort, payload []byte) {
	if d := n.survey.Load(); d != nil {
		d.take(from, payload)
	}
}

// take counts a test, answers a question, and notes an answer. It ignores nodes that are not in this survey, so it only answers
// nodes that have asked.
func (d *datagrams) take(from netip.AddrPort, payload []byte) {
	now, wall := clock.Now(), time.Now()
	t, ok := doctor.ParseTag(payload)
	w := d.ways[t.From]
	if !ok || t.Nonce != d.nonce || w == nil || w.to != from {
		return
	}
	if t.Kind == doctor.Ping {
		t.Kind, t.From, t.Read, t.Wall = doctor.Pong, d.self, int64(now), wall.UnixNano()
		_ = d.send(from, t.Append(nil)) // the sender counts lost tests
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if t.Kind != doctor.Pong {
		w.heard[t.Kind]++
		return
	}
	trip := now.Sub(election.Instant(t.Asked))
	if trip < 0 || trip > doctor.MaxMeasure || len(w.trips) == maxSamples {
		return
	}
	w.trips = append(w.trips, doctor.ClockSample{Sent: t.Asked, Theirs: t.Read, Received: int64(now)})
	w.wall = append(w.wall, time.Duration(t.Wall-wall.Add(-trip/2).UnixNano()))
}

// run sends until ctx ends: tests in rounds, and questions in between.
func (d *datagrams) run(ctx context.Context, measure time.Duration) {
	begun := time.Now()
	every := (collect.Round(measure, collect.Rounds) - collect.Settle) / pings
	round := 0
	for i := range pings {
		if !syncx.After(ctx, time.Until(begun.Add(collect.Settle+time.Duration(i)*every))) {
			return
		}
		tests := time.Since(begun) >= collect.Round(measure, round) && round < collect.Rounds
		if tests {
			round++
		}
		for _, w := range d.ways {
			if tests {
				d.test(w.to)
			}
			d.mu.Lock()
			w.sent++
			d.mu.Unlock()
			t := doctor.Tag{Kind: doctor.Ping, Nonce: d.nonce, From: d.self, Asked: int64(clock.Now())}
			_ = d.send(w.to, t.Append(nil)) // a lost question has no answer
		}
	}
	<-ctx.Done()
}

// test sends a short datagram, and one that is as long as those of leases.
func (d *datagrams) test(to netip.AddrPort) {
	for _, k := range []doctor.Kind{doctor.Small, doctor.Large} {
		b := doctor.Tag{Kind: k, Nonce: d.nonce, From: d.self}.Append(nil)
		if k == doctor.Large {
			b = append(b, make([]byte, election.MaxDatagram-len(b))...)
		}
		_ = d.send(to, b) // as above
	}
}

// results adds what was heard, and what is known about each path.
func (d *datagrams) results(f *doctor.Facts) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, w := range d.ways {
		for k, n := range w.heard {
			f.Heard = append(f.Heard, doctor.Heard{From: id.String(), Kind: k.String(), Count: n})
		}
		p := doctor.PathTo{To: id.String(), TCPProblem: w.refused, Sent: w.sent, PathMTU: collect.RouteMTU(w.to)}
		p.RatePPM, p.RateErrPPM, _ = doctor.ClockRate(w.trips)
		var trips []time.Duration
		for _, s := range w.trips {
			trips = append(trips, time.Duration(s.Received-s.Sent))
		}
		if n := len(trips); n > 0 {
			slices.Sort(trips)
			slices.Sort(w.wall)
			p.Answered, p.MedianMS, p.HighMS, p.WorstMS = n, election.Millis(trips[n/2]), election.Millis(trips[n*9/10]), election.Millis(trips[n-1])
			p.WallMS = election.Millis(w.wall[n/2])
		}
		f.Paths = append(f.Paths, p)
	}
	slices.SortFunc(f.Paths, func(a, b doctor.PathTo) int { return cmp.Compare(a.To, b.To) })
}

// Measure measures the paths to the other nodes, by the nodes' own port.
func (n *Member) Measure(ctx context.Context, req doctor.Request, f *doctor.Facts) {
	d := &datagrams{nonce: req.Nonce, self: n.self.ID, send: n.gossip.SendSurvey, ways: map[fsm.InstanceID]*way{}}
	for id, node := range n.raft.State().Nodes {
		asked := slices.ContainsFunc(req.Nodes, func(p doctor.Peer) bool { return p.Instance == id.String() })
		if id != n.self.ID && asked {
			d.ways[id] = &way{to: node.Address, heard: map[doctor.Kind]int{}}
		}
	}
	n.survey.Store(d)
	defer n.survey.Store(nil)
	var work sync.WaitGroup
	work.Go(func() { f.Witness = n.witness.measure(ctx) })
	for _, w := range d.ways {
		work.Go(func() {
			if err := n.connects(ctx, w.to); err != nil {
				w.refused = err.Error()
			}
		})
	}
	work.Go(func() { d.run(ctx, req.Measure) })
	work.Wait()
	d.results(f)
	f.Datagram = gossip.PacketLength(n.cfg.Cluster, n.cfg.Address.Addr(), election.MaxDatagram)
}

// connects reports whether a new connection to another node's port can be opened. An existing one may work where a new one does
// not.
func (n *Member) connects(ctx context.Context, to netip.AddrPort) error {
	dial := net.Dialer{Timeout: connectTime, LocalAddr: net.TCPAddrFromAddrPort(netip.AddrPortFrom(n.cfg.Address.Addr(), 0))}
	conn, err := dial.DialContext(ctx, "tcp", to.String())
	if err != nil {
		return err
	}
	return conn.Close()
}
