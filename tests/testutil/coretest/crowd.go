package coretest

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// A Crowd has the core of a leader, and plays the other nodes as far as the leader hears them.
type Crowd struct {
	*Solo
	Nodes  []fsm.Node // the first is this one
	Dead   map[fsm.InstanceID]bool
	index  uint64
	toldAt election.Instant
	Behind map[fsm.InstanceID]bool // nodes that have not applied everything
	Old    map[fsm.InstanceID]uint64
	Adjust map[fsm.InstanceID]int16
	Alter  func(fsm.Node, *election.Renewal) // changes what a node says; nil: nothing does
	obeyed int                               // how many of Did Obey has seen
	Open   fsm.InstanceID                    // the other node that says it has the group open
	Seen   int                               // how many of Did Run has seen

	Cut     bool // nobody else is heard, nor hears this node
	Silent  bool // the others send renewals and do not answer
	Verdict election.Verdict
	Blocked election.Instant // until then the others' notes of another owner run
}

// NewCrowd returns the leader of a cluster with so many voters and so many other nodes.
func NewCrowd(t *testing.T, voters, besides int) *Crowd {
	t.Helper()
	c := &Crowd{Solo: NewSolo(t, time.Hour), Dead: map[fsm.InstanceID]bool{}, Behind: map[fsm.InstanceID]bool{}, index: 1,
		Old: map[fsm.InstanceID]uint64{}, Adjust: map[fsm.InstanceID]int16{}, Verdict: election.Confirmed}
	for i := range voters + besides {
		c.Nodes = append(c.Nodes, fsm.Node{ID: fsm.InstanceID{byte(i + 1)}, Name: fmt.Sprintf("n%d", i+1), Role: fsm.Member,
			Address: netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)}), 7950)})
	}
	doc := Document()
	doc.Groups[0].VRRP = fsm.VRRP{}
	c.Vote(c.Nodes[:voters]...)
	c.Apply(fsm.Command{Form: &fsm.Form{Cluster: fsm.ClusterID{9}, Name: "x", Nodes: c.Nodes[:voters], Document: doc}})
	c.Step(core.Leader{ID: c.Self.ID, Self: true, Term: 1})
	c.Apply(fsm.Command{Lead: &fsm.Lead{Node: c.Self.ID}})
	for _, n := range c.Nodes[voters:] {
		c.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: n}})
	}
	return c
}

// NewPair returns the leader of two voters, which owns and holds its group with both votes.
func NewPair(t *testing.T, loss fsm.QuorumLoss) *Crowd {
	t.Helper()
	c := NewCrowd(t, 2, 0)
	if loss != 0 {
		doc := c.State.Document
		doc.Groups = slices.Clone(doc.Groups)
		doc.Groups[0].OnQuorumLoss = loss
		c.Replace(doc)
	}
	c.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: c.Self.ID, Reason: fsm.ReasonFirst}})
	c.Run(2 * time.Second)
	c.MustHold(true, false)
	return c
}

// Vote makes these nodes the voters, by an entry that is committed.
func (c *Crowd) Vote(nodes ...fsm.Node) {
	c.index++
	set := election.VoterSet{Term: 1, Index: c.index}
	for _, n := range nodes {
		set.Voters = append(set.Voters, n.ID)
	}
	c.Step(core.Voters{Log: election.VoterLog{Last: set, Previous: c.Core.Log.Last, LastCommitted: true}})
}

// Voters returns the nodes that have a vote.
func (c *Crowd) Voters() []fsm.Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n fsm.Node) bool { return !c.Core.Log.Last.Has(n.ID) })
}

// Run lets time pass. Meanwhile the others say that they are well, and Raft does at once what it is asked to do. Run
// returns what Raft was asked to do.
func (c *Crowd) Run(d time.Duration) []string {
	var asked []string
	for end := c.Now.Add(d); c.Now.Before(end); {
		if !c.Cut && c.Now.Sub(c.toldAt) >= Renew {
			c.toldAt = c.Now
			c.tellAll()
		}
		c.Attend(time.Millisecond)
		for ; c.Seen < len(c.Did); c.Seen++ {
			switch e := c.Did[c.Seen].(type) {
			case core.Send:
				c.answer(e)
			case core.AddNonvoter:
				asked = append(asked, "log "+e.Node.Name)
				c.Step(core.ServersChanged{By: e})
			case core.AddVoter:
				asked = append(asked, "vote "+e.Node.Name)
				c.Vote(append(c.Voters(), e.Node)...)
				c.Step(core.ServersChanged{By: e})
			case core.RemoveServer:
				asked = append(asked, "remove "+c.Core.Name(e.ID))
				c.Vote(slices.DeleteFunc(c.Voters(), func(n fsm.Node) bool { return n.ID == e.ID })...)
				c.Step(core.ServersChanged{By: e})
			case core.AskCampaign:
				asked = append(asked, "hand over to "+e.Node.Name)
			case core.Campaign:
				asked = append(asked, "campaign")
			}
		}
	}
	return asked
}

// answer makes every other living voter answer what the datagram asks for.
func (c *Crowd) answer(e core.Send) {
	r, is := Decoded(c.t, e).(election.Renewal)
	if !is || c.Cut || c.Silent {
		return
	}
	for _, n := range c.Nodes[1:] {
		if c.Dead[n.ID] || !c.Core.Log.Last.Has(n.ID) {
			continue
		}
		a := election.Answer{Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: n.ID}, Echo: r.Stamp, Lease: r.Lease, Log: c.Core.Log}
		for _, g := range r.Groups {
			if g.Asks() {
				a.Groups = append(a.Groups, election.GroupAnswer{Group: g.Group, Epoch: g.Epoch, Verdict: c.Verdict, Blocked: max(0, c.Blocked.Sub(c.Now))})
			}
		}
		c.Step(core.Datagram{Message: a})
	}
}

func (c *Crowd) tellAll() {
	var hears []election.Hearsay
	for _, n := range c.Nodes {
		if !c.Dead[n.ID] {
			hears = append(hears, election.Hearsay{Node: n.ID})
		}
	}
	for _, n := range c.Nodes[1:] {
		if c.Dead[n.ID] {
			continue
		}
		r := election.Renewal{Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: n.ID}, Lease: Lease, Applied: c.State.Index,
			Stamp: election.Stamp{Boot: election.BootID{n.ID[0]}, At: c.Now}, Health: election.Health{VoterReady: true, Proven: true}, Hears: hears}
		if c.Behind[n.ID] {
			r.Applied--
		}
		if at := c.Old[n.ID]; at != 0 {
			r.Applied = at
		}
		if n.ID == c.Open {
			r.Groups = append(r.Groups, election.GroupState{Group: "web", Epoch: c.State.Assignments["web"].Epoch, Phase: election.PhaseOpen})
		}
		if a := c.Adjust[n.ID]; a != 0 {
			r.Groups = append(r.Groups, election.GroupState{Group: "web", Phase: election.PhaseIdle, Adjust: a})
		}
		if c.Alter != nil {
			c.Alter(n, &r)
		}
		c.Step(core.Datagram{Message: r})
	}
}

// Retire removes a node from the cluster.
func (c *Crowd) Retire(n fsm.Node) { c.Apply(fsm.Command{Retire: &fsm.Retire{Node: n.ID}}) }

// Want fails the test unless Raft was asked to do exactly this.
func (c *Crowd) Want(what string, got []string, want ...string) {
	c.t.Helper()
	if !slices.Equal(got, want) {
		c.t.Fatalf("%s: Raft is asked for %q, want %q", what, got, want)
	}
}

// Drain drains a node. Like the methods below, it counts the nodes from zero.
func (c *Crowd) Drain(i int) {
	c.Apply(fsm.Command{Drain: &fsm.Drain{Node: c.Nodes[i].ID, Drained: true}})
}

// Assign moves the group to a node.
func (c *Crowd) Assign(i int) {
	c.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: c.Nodes[i].ID, Seen: c.State.Assignments["web"].Epoch, Reason: fsm.ReasonMove}})
}

// Prioritize gives the nodes these priorities for the group.
func (c *Crowd) Prioritize(p map[string]uint8) {
	doc := c.State.Document
	doc.Groups[0].Priority = p
	c.Replace(doc)
}

// Says makes a node say that it is unfit for the group.
func (c *Crowd) Says(i int, u election.Unfit) {
	n := c.Nodes[i]
	c.Step(core.Datagram{Message: election.Renewal{Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: n.ID}, Lease: Lease,
		Stamp: election.Stamp{Boot: election.BootID{n.ID[0]}, At: c.Now}, Hears: []election.Hearsay{{Node: c.Self.ID}, {Node: c.Nodes[2].ID}},
		Groups: []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Unfit: u}}}})
}

// Obey lets time pass while all proposals are committed, and returns the owners that were named.
func (c *Crowd) Obey(d time.Duration) []string {
	var named []string
	for end := c.Now.Add(d); c.Now.Before(end); {
		c.Run(5 * time.Millisecond)
		for ; c.obeyed < len(c.Did); c.obeyed++ {
			e, is := c.Did[c.obeyed].(core.Propose)
			if !is || e.Command.Assign == nil {
				continue
			}
			if a := e.Command.Assign; a.Seen == c.State.Assignments[a.Group].Epoch {
				c.Apply(e.Command)
				c.Step(core.Proposed{Command: e.Command})
				named = append(named, c.Core.Name(a.Owner)+" "+a.Reason.String())
			}
		}
	}
	return named
}

// Freeze lets time pass while the process stands still.
func (c *Crowd) Freeze(d time.Duration) { c.Now = c.Now.Add(d) }

// MustHold fails the test unless the node holds its group, or does not, and with or without proof.
func (c *Crowd) MustHold(held, unproven bool) {
	c.t.Helper()
	if v := c.VIP(); (v.State == "active") != held || v.WithoutProof != unproven {
		c.t.Fatalf("state %s, without proof: %v; want held: %v, without proof: %v", v.State, v.WithoutProof, held, unproven)
	}
}

// Succeed makes this node the owner again after another one, whose notes still run for a while.
func (c *Crowd) Succeed(why fsm.Reason, notes time.Duration) {
	c.NameOther()
	c.Run(time.Second)
	c.Blocked = c.Now.Add(notes)
	c.Did, c.Served, c.Seen = nil, 0, 0
	c.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: c.Self.ID, Seen: c.State.Assignments["web"].Epoch, Reason: why}})
}

// MustBeSilent checks that the fence was shut before the address came, and that nothing is sent.
func (c *Crowd) MustBeSilent() {
	c.t.Helper()
	if shut, moved := Shuts(c.Did); shut == 0 || moved != 0 {
		c.t.Fatalf("the fence was shut %d times and opened %d times", shut, moved)
	}
	for _, e := range c.Did {
		switch e := e.(type) {
		case core.Announce, core.Advertise, core.Tell, core.Transition:
			c.t.Fatalf("%+v before the group is open", e)
		case core.Have:
			if !e.Holding.Empty() {
				return
			}
		}
	}
}
