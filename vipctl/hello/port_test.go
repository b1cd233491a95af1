package hello

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
)

// A lan is some ports that hear each other, unless cut says otherwise.
type lan struct {
	now   election.Instant
	ports []*Port
	due   []election.Instant
	asked []election.Instant // when others were asked; zero: nobody is
	cut   func(from, to int) bool
	other bool // somebody else is there who answers
	told  []string
	state []State
	at    []election.Instant // of the last news
}

func newLAN(n int, r *rand.Rand) *lan {
	l := &lan{
		now:   election.Instant(time.Hour),
		cut:   func(int, int) bool { return false },
		due:   make([]election.Instant, n),
		asked: make([]election.Instant, n),
		state: make([]State, n),
		at:    make([]election.Instant, n),
	}
	var all []Tag
	for i := range n {
		all = append(all, Tag(i+1))
	}
	for i := range n {
		p := &Port{Cluster: 9, Self: all[i], Nodes: all, Asks: true}
		l.due[i] = l.now + election.Instant(r.Int64N(int64(Interval)))
		l.ports = append(l.ports, p)
		p.Begin(l.due[i])
	}
	return l
}

// pass lets time pass, a millisecond at a time.
func (l *lan) pass(d time.Duration) {
	for end := l.now + election.Instant(d); l.now < end; l.now += election.Instant(time.Millisecond) {
		for i, p := range l.ports {
			if at := l.asked[i]; at != 0 && l.now >= at {
				l.asked[i] = 0
				l.due[i] = l.now
				p.RecordReply(l.now)
			}
			if l.now < l.due[i] {
				continue
			}
			do := p.Step(l.now)
			l.due[i] = do.Next
			if do.News != nil {
				l.state[i] = do.News.State
				l.at[i] = l.now
				l.told = append(l.told, fmt.Sprintf("%d %v", i, do.News.State))
			}
			if do.Ask && l.other && !l.cut(i, -1) {
				l.asked[i] = l.now + election.Instant(AnswerWithin)
			}
			for o, to := range l.ports {
				if do.Say != nil && o != i && !l.cut(i, o) {
					to.Receive(l.now, *do.Say)
				}
			}
		}
	}
}

func TestPort(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	l := newLAN(3, r)
	l.pass(5 * time.Second)
	if !slices.Equal(l.state, []State{Reachable, Reachable, Reachable}) {
		t.Fatalf("at first %v", l.told)
	}
	l.told = nil
	l.pass(time.Hour)
	if l.told != nil {
		t.Fatalf("in an hour without a fault %v", l.told)
	}
	off := true
	l.cut = func(a, b int) bool { return off && (a == 0 || b == 0) }
	l.pass(LostAfter + 100*time.Millisecond)
	if fmt.Sprint(l.told) != "[0 doubted 0 lost]" {
		t.Errorf("cut off %v", l.told)
	}
	l.told = nil
	off = false
	l.pass(5 * time.Minute)
	if got := fmt.Sprint(l.told); got != "[0 rests 0 reached]" && got != "[0 doubted 0 rests 0 reached]" {
		t.Errorf("mended %v", l.told)
	}
}

// TestPortHoldDown checks that the hold-down time of a flapping port doubles up to a maximum, and
// is reset after a long stable period.
func TestPortHoldDown(t *testing.T) {
	l := newLAN(2, rand.New(rand.NewPCG(1, 1)))
	off := false
	l.cut = func(a, b int) bool { return off }
	rests := func() (d time.Duration) {
		off = true
		l.pass(6 * time.Second)
		off = false
		for l.state[0] != HoldDown {
			l.pass(100 * time.Millisecond)
		}
		for began := l.now; l.state[0] == HoldDown; d = time.Duration(l.now - began) {
			l.pass(100 * time.Millisecond)
		}
		return d.Round(time.Second)
	}
	l.pass(5 * time.Second)
	var got []time.Duration
	for range 6 {
		got = append(got, rests())
	}
	l.pass(flapResetAfter)
	if got = append(got, rests()); fmt.Sprint(got) != "[30s 1m0s 2m0s 4m0s 8m0s 8m0s 30s]" {
		t.Errorf("it rests for %v", got)
	}
}

// TestAllNodesDoubtBeforeAnyLoses checks that when a whole LAN fails at once, every node reaches
// Doubted before any reaches Lost. Otherwise the group would move to a node that is no better. A
// third of a second is allowed for the state to propagate.
func TestAllNodesDoubtBeforeAnyLoses(t *testing.T) {
	for seed := range uint64(300) {
		r := rand.New(rand.NewPCG(seed, 1))
		l := newLAN(2+r.IntN(4), r)
		l.other = r.IntN(2) == 0
		l.pass(5*time.Second + time.Duration(r.Int64N(int64(Interval))))
		l.cut = func(int, int) bool { return true }
		var doubted, lost election.Instant
		for range 5000 {
			l.pass(time.Millisecond)
			for i, s := range l.state {
				switch {
				case s == Unconfirmed:
					doubted = max(doubted, l.at[i])
				case s == Lost && lost == 0:
					lost = l.at[i]
				}
			}
		}
		if gap := time.Duration(lost - doubted); lost == 0 || slices.Contains(l.state, Reachable) ||
			gap < time.Second/3 {
			t.Fatalf("seed %d: the last is in doubt %v before the first calls it lost: %v", seed, gap, l.told)
		}
	}
}

// TestPortProbes checks that probe replies establish reachability where hellos do not pass.
func TestPortProbes(t *testing.T) {
	l := newLAN(2, rand.New(rand.NewPCG(1, 1)))
	l.cut = func(_, to int) bool { return to >= 0 }
	l.other = true
	l.pass(5 * time.Second)
	l.told = nil
	l.pass(time.Minute)
	if !slices.Equal(l.state, []State{Reachable, Reachable}) || l.told != nil {
		t.Errorf("%v, and then %v", l.state, l.told)
	}
	l.other = false
	l.pass(LostAfter + time.Second)
	if !slices.Equal(l.state, []State{Lost, Lost}) {
		t.Errorf("nobody answers: %v", l.state)
	}
}

// TestPortIgnoresForeignHellos checks that unrelated hellos change nothing, and that a flood is not
// mistaken for a lost LAN.
func TestPortIgnoresForeignHellos(t *testing.T) {
	now := election.Instant(time.Hour)
	p := &Port{Cluster: 9, Self: 1, Nodes: []Tag{1, 2}}
	p.Begin(now)
	for _, h := range []Hello{
		{Cluster: 8, From: 2, Hears: []Tag{1}},
		{Cluster: 9, From: 1, Hears: []Tag{1}},
		{Cluster: 9, From: 3, Hears: []Tag{1}},
	} {
		p.Receive(now, h)
	}
	if do := p.Step(now); do.News.State != Unconfirmed || len(do.Say.Hears) != 0 {
		t.Errorf("after hellos of others it says %+v, %v", do.Say, do.News)
	}
	for range 10 {
		now += election.Instant(Interval)
		p.RecordOverflow(now)
		if do := p.Step(now); do.News != nil {
			t.Errorf("in a flood it is %v", do.News.State)
		}
	}
}
