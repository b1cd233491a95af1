package coretest

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/agent/core/node"
	"github.com/quorate/quorate/vipctl"
)

// A Relict is the core of a process that has just started, on a node where an earlier process held groups.
type Relict struct {
	Stamps map[string]election.Instant // of the last releases
	*Solo
	Left []core.Leftover
}

// Restarted returns a relict that finds these addresses on eth0, with open entries in the fence. By its log it owns
// every group of the document. Its own voter does not confirm anything yet.
func Restarted(t *testing.T, doc fsm.Document, left ...netip.Prefix) *Relict {
	t.Helper()
	r := &Relict{Solo: NewSolo(t, time.Hour)}
	for i, p := range left {
		until := r.Now.Add(LeftFor + time.Duration(i)*time.Millisecond)
		r.Left = append(r.Left, core.Leftover{At: vipctl.Address{Link: "eth0", Prefix: p}, Until: until, Over: until})
	}
	cmds := []fsm.Command{{Form: &fsm.Form{Cluster: fsm.ClusterID{9}, Name: "x", Nodes: []fsm.Node{r.Self, r.Other}, Document: doc}}}
	for _, g := range doc.Groups {
		cmds = append(cmds, fsm.Command{Assign: &fsm.Assign{Group: g.Name, Owner: r.Self.ID, Reason: fsm.ReasonFirst}})
	}
	for i, cmd := range cmds {
		var err error
		if r.State, err = r.State.Apply(uint64(i)+1, 1, cmd); err != nil {
			t.Fatal(err)
		}
	}
	r.Begin(election.LogAtStart{LastCommand: r.State.Index, LastTerm: 1})
	return r
}

// Begin starts the process with a log of this length.
func (r *Relict) Begin(at election.LogAtStart) {
	r.Core = node.New(core.Config{Self: r.Self, Boot: election.BootID{1}, Started: r.Now, Lease: Lease, Renew: Renew,
		Grace: election.GraceBPF, Longest: 2 * Lease, AtStart: at, Left: r.Left})
	r.Did, r.Served = nil, 0
	set := election.VoterSet{Term: 1, Index: 1, Voters: []fsm.InstanceID{r.Self.ID}}
	r.Step(core.Voters{Log: election.VoterLog{Last: set, LastCommitted: true}})
}

// Sweep makes the core apply its log, find its devices, and finish its sweep.
func (r *Relict) Sweep(link string) {
	r.Step(core.Applied{State: r.State})
	for _, e := range Effects[core.Resolve](r.Did) {
		r.Step(ResolvedOn(link, e))
	}
	r.Clean()
	for _, e := range Puts(r.Did) {
		r.Step(core.Has{Group: e.Group, Gen: e.Gen})
	}
}

// Shut returns the addresses whose entries were shut so far.
func (r *Relict) Shut() (out []netip.Addr) {
	for _, e := range Effects[core.SetFence](r.Did) {
		if e.Until == 0 {
			out = append(out, e.Addrs...)
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// Releases returns the groups whose release was sent so far.
func (r *Relict) Releases() (out []string) {
	r.Stamps = map[string]election.Instant{}
	for _, e := range Effects[core.Send](r.Did) {
		if m, ok := Decoded(r.t, e).(election.Release); ok {
			for _, g := range m.Groups {
				out = append(out, g.Group)
				r.Stamps[g.Group] = g.At
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}
