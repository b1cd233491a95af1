package raftmodel

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

// A run drives a cluster by operations drawn from a seed.
type run struct {
	*Cluster
	rng      *rand.Rand
	loss     float64 // of each message or answer
	restless float64 // how much of all that happens is elections
	cut      []Set   // by server: whom it does not reach
	kinds    runKinds
	old      []sentSnapshot
	wrong    string // what a server said of its log that is not so
}

// runKinds says what may happen in a run.
type runKinds struct {
	members bool // configurations change
	late    bool // snapshots arrive late, and again
	lost    bool // and take the configuration back
	single  bool // a message has one entry at most
	mutant  func(x *run)
}

type sentSnapshot struct {
	from int
	term uint64
	snap *Snapshot
}

const (
	runServers = 5 // of them, those at the end are spare when members change
	runSteps   = 400
)

func newRun(seed uint64, kinds runKinds) *run {
	x := &run{rng: rand.New(rand.NewPCG(seed, 2)), kinds: kinds, Cluster: New(), cut: make([]Set, runServers)}
	for i := range runServers {
		x.AddServer(fsm.InstanceID{byte(0x10 * (7 - i)), byte(i)}) // their order is not the servers'
		x.Start(i)
	}
	voters := NewSet(0, 1, 2, 3, 4)
	if kinds.members {
		voters = NewSet(0, 1, 2)
	}
	x.LostConfigurations = kinds.lost
	x.Trailing = []uint64{0, 0, 3}[x.rng.IntN(3)]
	x.loss = []float64{0, 0.1, 0.4}[x.rng.IntN(3)]
	x.restless = []float64{0.04, 0.1, 0.3}[x.rng.IntN(3)]
	if err := x.Bootstrap(0, Configuration{Voters: voters}); err != nil {
		panic(err)
	}
	return x
}

// all makes the whole run, and returns what is wrong with it.
func (x *run) all() error {
	for range runSteps {
		x.do(x.rng.IntN(x.Len()))
		if x.kinds.mutant != nil {
			x.kinds.mutant(x)
		}
		if x.wrong != "" {
			return errors.New(x.wrong)
		}
		if err := x.Violation(); err != nil {
			return err
		}
	}
	return nil
}

func (x *run) reach(from, to int) bool {
	return !x.cut[from].Has(to) && !(x.loss > 0 && x.rng.Float64() < x.loss)
}

func (x *run) do(s int) {
	if x.rng.Float64() < x.restless {
		x.Elect(s, Campaign(1+x.rng.IntN(2)), x.reach)
		return
	}
	switch n := x.rng.IntN(200); {
	case n < 10:
		x.ExpireTimeout(s)
	case n < 135:
		x.send(s)
	case n < 155:
		x.propose(s)
	case n < 170:
		_, _ = x.Apply(s, x.rng.IntN(6)-1)
	case n < 182:
		if x.rng.IntN(2) == 0 {
			_, _ = x.Apply(s, -1)
		}
		x.Compact(s)
	case n < 185:
		x.Crash(s)
	case n < 193:
		x.start(s)
	case n < 196:
		x.cut[s] = Set(x.rng.Uint64()) & NewSet(0, 1, 2, 3, 4)
	default:
		clear(x.cut)
	}
}

// start starts a server if it is stopped, and looks at what it says of its log.
func (x *run) start(s int) {
	if x.IsUp(s) {
		return
	}
	want := election.LogAtStart{LastTerm: x.Last(s).Term}
	if snap := x.Snapshot(s); snap != nil {
		want.LastCommand = snap.State.Index
	}
	for _, e := range x.Log(s) {
		if e.Kind == KindCommand {
			want.LastCommand = e.Index
		}
	}
	if got := x.Start(s).AtStart; got != want {
		x.wrong = fmt.Sprintf("server %d starts with %+v, want %+v", s, got, want)
	}
}

// send has a leader, if there is one, send something.
func (x *run) send(s int) {
	for i := range x.Len() {
		if l := (s + i) % x.Len(); x.IsLeader(l) {
			for range 1 + x.rng.IntN(4) {
				x.sendFrom(l)
			}
			return
		}
	}
}

func (x *run) sendFrom(l int) {
	f := x.rng.IntN(x.Len())
	answered := x.reach(f, l)
	if x.kinds.late && len(x.old) > 0 && x.rng.IntN(8) == 0 {
		o := x.old[x.rng.IntN(len(x.old))]
		x.InstallSnapshot(o.from, o.term, f, o.snap, answered)
		return
	}
	if !x.reach(l, f) {
		return
	}
	if x.rng.IntN(8) == 0 {
		x.Heartbeat(l, f, answered)
		return
	}
	upTo := uint64(0)
	if x.kinds.single {
		upTo = x.servers[l].next[f]
	} else if x.rng.IntN(3) == 0 {
		upTo = x.rng.Uint64N(x.Last(l).Index + 2)
	}
	if x.Replicate(l, f, upTo, answered) == NeedsSnapshot {
		o := sentSnapshot{l, x.Term(l), x.Snapshot(l)}
		x.old = append(x.old, o)
		x.InstallSnapshot(o.from, o.term, f, o.snap, answered)
	}
}

// propose appends something on a leader.
func (x *run) propose(s int) {
	for i := range x.Len() {
		l := (s + i) % x.Len()
		if !x.IsLeader(l) {
			continue
		}
		if _, err := x.Append(l, x.command(l)); err == ErrLeadRequired {
			_, _ = x.Append(l, fsm.Command{Lead: &fsm.Lead{Node: x.ID(l)}})
		}
		if x.kinds.members && x.rng.IntN(2) == 0 {
			change := []func(l, s int) (Position, error){x.AddNonvoter, x.AddVoter, x.AddVoter, x.Demote, x.Remove}
			_, _ = change[x.rng.IntN(len(change))](l, x.rng.IntN(x.Len()))
		}
		return
	}
}

// command forms the cluster, and then moves a group about.
func (x *run) command(l int) fsm.Command {
	st := x.State(l)
	if !st.Formed() {
		f := &fsm.Form{Cluster: fsm.ClusterID{9}, Document: fsm.Document{MaxHold: time.Second,
			Groups: []fsm.Group{{Name: "web", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")}}}}}
		for i := range x.Len() {
			f.Nodes = append(f.Nodes, fsm.Node{ID: x.ID(i), Name: fmt.Sprint("n", i), Role: fsm.Member,
				Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 7950)})
		}
		return fsm.Command{Form: f}
	}
	return fsm.Command{
		Assign: &fsm.Assign{Group: "web", Owner: x.ID(x.rng.IntN(x.Len())), Seen: st.Assignments["web"].Epoch},
	}
}
