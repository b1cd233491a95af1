package lan

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vipctl/hello"
)

const (
	start     = election.Instant(time.Hour)
	neighbour = -1 // the index of a host outside the cluster
)

// A burstLab runs burst tests on one LAN in steps of a millisecond.
type burstLab struct {
	rng      *rand.Rand
	elapsed  time.Duration
	nodes    []*burstTest
	blocked  func(l *burstLab, from, to int) bool
	verdicts map[int]time.Duration
}

func (l *burstLab) step(i int) {
	now := start.Add(l.elapsed)
	d := l.nodes[i]
	if !d.isDue(now) {
		return
	}
	do := d.runRound(now)
	if do.cutOff {
		l.verdicts[i] = l.elapsed
	}
	if do.ping && !l.blocked(l, i, neighbour) && !l.blocked(l, neighbour, i) {
		d.recordReply(now)
	}
	for j, peer := range l.nodes {
		if !l.blocked(l, i, j) {
			peer.receiveFrame(now, do.frame)
		}
		if do.report != 0 {
			peer.receiveReport(now, d.self, now, do.report)
		}
	}
}

// run makes node 0 suspect the LAN at once, and each other node later or never.
func (l *burstLab) run(nodes int) {
	l.verdicts = map[int]time.Duration{}
	tags := []hello.ShortID{1, 2, 3, 4, 5}[:nodes]
	for _, tag := range tags {
		l.nodes = append(l.nodes, &burstTest{self: tag, nodes: tags, lease: time.Second})
	}
	l.nodes[0].suspect(start)
	for ; l.elapsed < 2*time.Second; l.elapsed += time.Millisecond {
		for i, d := range l.nodes {
			if i > 0 && l.elapsed < 300*time.Millisecond && l.rng.IntN(200) == 0 {
				d.suspect(start.Add(l.elapsed))
			}
			l.step(i)
		}
	}
}

func TestBurstVerdict(t *testing.T) {
	var period time.Duration // differs between seeds
	for _, tt := range []struct {
		name    string
		blocked func(l *burstLab, from, to int) bool
		cutOff  bool
	}{
		{"isolated", func(_ *burstLab, from, to int) bool { return from == 0 || to == 0 }, true},
		{"cannot send", func(_ *burstLab, from, _ int) bool { return from == 0 }, true},
		{"cannot receive", func(_ *burstLab, _, to int) bool { return to == 0 }, true},
		{"healthy", func(*burstLab, int, int) bool { return false }, false},
		{"knows no neighbour", func(_ *burstLab, from, to int) bool { return from == 0 && to == neighbour }, false},
		{"hellos are filtered", func(_ *burstLab, from, to int) bool { return from != neighbour && to != neighbour }, false},
		{"down for all", func(*burstLab, int, int) bool { return true }, false},
		{"flaps for all", func(l *burstLab, _, _ int) bool { return l.elapsed/period%2 == 0 }, false},
		{"returns briefly", func(l *burstLab, _, _ int) bool { return (l.elapsed - period).Abs() > period/20 }, false},
		{"lossy for all", func(l *burstLab, _, _ int) bool { return l.rng.IntN(100) < 30 }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			for seed := range 300 {
				l := &burstLab{rng: rand.New(rand.NewPCG(uint64(seed), 1)), blocked: tt.blocked}
				period = time.Duration(20+2*seed) * time.Millisecond
				l.run(2 + seed%4)
				took, cutOff := l.verdicts[0]
				if cutOff != tt.cutOff || took > 250*time.Millisecond {
					t.Fatalf("seed %d: node 0 cut off = %t after %v, want %t within 250ms",
						seed, cutOff, took, tt.cutOff)
				}
				delete(l.verdicts, 0)
				if len(l.verdicts) > 0 {
					t.Fatalf("seed %d: verdicts of the other nodes = %v, want none", seed, l.verdicts)
				}
				if i := slices.IndexFunc(l.nodes, func(d *burstTest) bool { return d.dueAt != 0 }); i >= 0 {
					t.Fatalf("seed %d: node %d still tests after %v, want it idle", seed, i, l.elapsed)
				}
			}
		})
	}
}

func TestReportsThatProveNothing(t *testing.T) {
	for name, deliver := range map[string]func(d *burstTest, now election.Instant, round int){
		"duplicates":   func(d *burstTest, now election.Instant, _ int) { d.receiveReport(now, 2, start, reportReach) },
		"unknown node": func(d *burstTest, now election.Instant, _ int) { d.receiveReport(now, 9, now, reportReach) },
		"bursts with gaps": func(d *burstTest, now election.Instant, round int) {
			for i := 0; round%5 == 0 && i < 20; i++ {
				d.receiveReport(now, 2, now+election.Instant(i), reportReach)
			}
		},
		"overflowing socket": func(d *burstTest, now election.Instant, _ int) {
			d.receiveReport(now, 2, now, reportReach)
			d.recordOverflow()
		},
	} {
		d := &burstTest{self: 1, nodes: []hello.ShortID{1, 2}}
		d.suspect(start)
		for round := 0; d.dueAt != 0; round++ {
			deliver(d, d.dueAt, round)
			if d.runRound(d.dueAt).cutOff {
				t.Errorf("%s: cut off in round %d, want no verdict", name, round)
			}
		}
	}
}
