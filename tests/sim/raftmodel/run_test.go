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

// A run drives a cluster with random operations.
type run struct {
	*Cluster
	rng          *rand.Rand
	loss         float64 // probability that a message or reply is lost
	electionRate float64 // fraction of operations that are elections
	blocked      []Set   // for each server, the servers that it cannot reach
	kinds        runKinds
	old          []sentSnapshot
	startError   string // describes a wrong result of Start; empty if there was none
}

// runKinds selects what may happen in a run.
type runKinds struct {
	members bool // configurations change
	late    bool // snapshots arrive late or twice
	lost    bool // late snapshots also roll back the configuration
	single  bool // a message carries at most one entry
	mutant  func(x *run)
}

type sentSnapshot struct {
	from int
	term uint64
	snap *Snapshot
}

const (
	runServers = 5 // the last two start as spares if runKinds.members is set
	runSteps   = 400
)

func newRun(seed uint64, kinds runKinds) *run {
	r := &run{rng: rand.New(rand.NewPCG(seed, 2)), kinds: kinds, Cluster: New(), blocked: make([]Set, runServers)}
	for i := range runServers {
		r.AddServer(fsm.InstanceID{byte(0x10 * (7 - i)), byte(i)}) // IDs are not in server order
		r.Start(i)
	}
	voters := NewSet(0, 1, 2, 3, 4)
	if kinds.members {
		voters = NewSet(0, 1, 2)
	}
	r.LostConfigurations = kinds.lost
	r.Trailing = []uint64{0, 0, 3}[r.rng.IntN(3)]
	r.loss = []float64{0, 0.1, 0.4}[r.rng.IntN(3)]
	r.electionRate = []float64{0.04, 0.1, 0.3}[r.rng.IntN(3)]
	if err := r.Bootstrap(0, Configuration{Voters: voters}); err != nil {
		panic(err)
	}
	return r
}

// runAll performs all steps of the run, and returns the first violation.
func (r *run) runAll() error {
	for range runSteps {
		r.do(r.rng.IntN(r.Len()))
		if r.kinds.mutant != nil {
			r.kinds.mutant(r)
		}
		if r.startError != "" {
			return errors.New(r.startError)
		}
		if err := r.Violation(); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) reach(from, to int) bool {
	return !r.blocked[from].Has(to) && !(r.loss > 0 && r.rng.Float64() < r.loss)
}

func (r *run) do(s int) {
	if r.rng.Float64() < r.electionRate {
		r.Elect(s, Campaign(1+r.rng.IntN(2)), r.reach)
		return
	}
	switch n := r.rng.IntN(200); {
	case n < 10:
		r.ExpireTimeout(s)
	case n < 135:
		r.send(s)
	case n < 155:
		r.propose(s)
	case n < 170:
		_, _ = r.Apply(s, r.rng.IntN(6)-1)
	case n < 182:
		if r.rng.IntN(2) == 0 {
			_, _ = r.Apply(s, -1)
		}
		r.Compact(s)
	case n < 185:
		r.Crash(s)
	case n < 193:
		r.start(s)
	case n < 196:
		r.blocked[s] = Set(r.rng.Uint64()) & NewSet(0, 1, 2, 3, 4)
	default:
		clear(r.blocked)
	}
}

// start starts a server if it is stopped, and checks what it reports about its log.
func (r *run) start(s int) {
	if r.IsUp(s) {
		return
	}
	want := election.StartupLogPosition{LastTerm: r.Last(s).Term}
	if snap := r.Snapshot(s); snap != nil {
		want.LastCommand = snap.State.Index
	}
	for _, e := range r.Log(s) {
		if e.Kind == KindCommand {
			want.LastCommand = e.Index
		}
	}
	if got := r.Start(s).AtStart; got != want {
		r.startError = fmt.Sprintf("Start(%d).AtStart = %+v, want %+v", s, got, want)
	}
}

// send makes a leader, if there is one, send a few messages.
func (r *run) send(s int) {
	for i := range r.Len() {
		if l := (s + i) % r.Len(); r.IsLeader(l) {
			for range 1 + r.rng.IntN(4) {
				r.sendFrom(l)
			}
			return
		}
	}
}

func (r *run) sendFrom(l int) {
	f := r.rng.IntN(r.Len())
	answered := r.reach(f, l)
	if r.kinds.late && len(r.old) > 0 && r.rng.IntN(8) == 0 {
		o := r.old[r.rng.IntN(len(r.old))]
		r.InstallSnapshot(o.from, o.term, f, o.snap, answered)
		return
	}
	if !r.reach(l, f) {
		return
	}
	if r.rng.IntN(8) == 0 {
		r.Heartbeat(l, f, answered)
		return
	}
	upTo := uint64(0)
	if r.kinds.single {
		upTo = r.servers[l].next[f]
	} else if r.rng.IntN(3) == 0 {
		upTo = r.rng.Uint64N(r.Last(l).Index + 2)
	}
	if r.Replicate(l, f, upTo, answered) == NeedsSnapshot {
		o := sentSnapshot{l, r.Term(l), r.Snapshot(l)}
		r.old = append(r.old, o)
		r.InstallSnapshot(o.from, o.term, f, o.snap, answered)
	}
}

// propose appends a command on a leader, and sometimes a membership change.
func (r *run) propose(s int) {
	for i := range r.Len() {
		l := (s + i) % r.Len()
		if !r.IsLeader(l) {
			continue
		}
		if _, err := r.Append(l, r.command(l)); err == ErrLeadRequired {
			_, _ = r.Append(l, fsm.Command{Lead: &fsm.Lead{Node: r.ID(l)}})
		}
		if r.kinds.members && r.rng.IntN(2) == 0 {
			change := []func(l, s int) (Position, error){r.AddNonvoter, r.AddVoter, r.AddVoter, r.Demote, r.Remove}
			_, _ = change[r.rng.IntN(len(change))](l, r.rng.IntN(r.Len()))
		}
		return
	}
}

// command returns a command that forms the cluster or, once it is formed, moves a group.
func (r *run) command(l int) fsm.Command {
	st := r.State(l)
	if !st.Formed() {
		web := fsm.Group{Name: "web", Addresses: []netip.Prefix{netip.MustParsePrefix("10.0.0.200/24")}}
		f := &fsm.Form{
			Cluster:  fsm.ClusterID{9},
			Document: fsm.Document{MaxHold: time.Second, Groups: []fsm.Group{web}},
		}
		for i := range r.Len() {
			f.Nodes = append(f.Nodes, fsm.Node{
				ID:      r.ID(i),
				Name:    fmt.Sprint("n", i),
				Role:    fsm.Member,
				Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}), 7950),
			})
		}
		return fsm.Command{Form: f}
	}
	return fsm.Command{
		Assign: &fsm.Assign{Group: "web", Owner: r.ID(r.rng.IntN(r.Len())), Seen: st.Assignments["web"].Epoch},
	}
}
