package leader_test

import (
	"errors"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// changeInterval is the minimum time between two voter changes.
var changeInterval = election.VoterChangeInterval(coretest.Document().MaxHold)

// A removed node must lose its vote, with the same spacing as any other voter change.
func TestRemovedVoter(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.RemoveNode(c.Nodes[2])
	c.WantRaftCalls("before the voter change interval has passed", c.Run(changeInterval-100*time.Millisecond))
	c.WantRaftCalls("after the voter change interval", c.Run(300*time.Millisecond), "remove n3")
	c.RemoveNode(c.Nodes[1])
	c.WantRaftCalls("before the second interval has passed", c.Run(changeInterval-400*time.Millisecond))
	c.WantRaftCalls("after the second interval", c.Run(800*time.Millisecond), "remove n2")
	c.WantRaftCalls("after both removals are complete", c.Run(2*changeInterval))
}

// While a removed node still has a vote, it must get renewals and its replies must count, because
// the other nodes may need them.
func TestRemovedVoterGetsRenewals(t *testing.T) {
	c := coretest.NewCluster(t, 2, 0)
	c.Run(time.Second)
	c.RemoveNode(c.Nodes[1])
	getsRenewals := func() bool {
		sends := coretest.Effects[Send](c.EffectsDuring(func() { c.Run(coretest.Lease) }))
		return slices.ContainsFunc(sends, func(e Send) bool { return slices.Contains(e.To, c.Nodes[1].Address) })
	}
	if !getsRenewals() || !c.Core.Shared.IsAlive(c.Nodes[1].ID) {
		t.Fatalf("a removed node that still has a vote gets no renewals or is not alive (IsAlive = %t), "+
			"want renewals and alive", c.Core.Shared.IsAlive(c.Nodes[1].ID))
	}
	c.Run(2 * changeInterval)
	c.Dead[c.Nodes[1].ID] = true // otherwise it would get replies to its own renewals
	if len(c.Voters()) != 1 || getsRenewals() {
		t.Fatalf("after the removal there are %d voters, want 1, and no more datagrams to the removed node",
			len(c.Voters()))
	}
}

// A live node must keep its vote until it owns no group and its replacement has a vote. A dead node
// loses its vote without waiting.
func TestRemovalOfLiveVoterWaits(t *testing.T) {
	c := coretest.NewCluster(t, 3, 1)
	c.Lagging[c.Nodes[3].ID] = true
	c.WantRaftCalls("after n4 joined", c.Run(time.Second), "log n4")
	c.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: c.Nodes[2].ID, Reason: fsm.ReasonFirstOwner}})
	c.RemoveNode(c.Nodes[2])
	c.WantRaftCalls("while the removed voter owns a group", c.Run(2*changeInterval))
	c.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  c.Self.ID,
			Seen:   c.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonOwnerRemoved,
		},
	})
	c.Lagging = map[fsm.InstanceID]bool{}
	c.EditRenewal = func(_ fsm.Node, r *election.Renewal) { r.Health.VoterReady = false }
	c.WantRaftCalls("while the replacement is not ready to vote", c.Run(changeInterval))
	c.EditRenewal = func(_ fsm.Node, r *election.Renewal) { r.Health.Stopping = true }
	c.WantRaftCalls("while the replacement is stopping", c.Run(changeInterval))
	c.EditRenewal = nil
	c.WantRaftCalls("once the replacement is ready", c.Run(3*changeInterval), "vote n4", "remove n3")

	c = coretest.NewCluster(t, 3, 1)
	c.WantRaftCalls("after n4 joined", c.Run(time.Second), "log n4")
	c.Dead[c.Nodes[2].ID] = true
	c.RemoveNode(c.Nodes[2])
	c.WantRaftCalls("after a dead voter was removed", c.Run(3*changeInterval), "remove n3", "vote n4")
}

// A vote must not be revoked if the other voters would have no majority without it. The last vote
// must never be revoked.
func TestRemovalLeavesAMajority(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Dead[c.Nodes[2].ID] = true
	c.RemoveNode(c.Nodes[1])
	c.WantRaftCalls("while one of the two remaining voters is dead", c.Run(3*changeInterval))
	delete(c.Dead, c.Nodes[2].ID)
	c.WantRaftCalls("after the dead voter has returned", c.Run(changeInterval), "remove n2")

	c = coretest.NewCluster(t, 1, 1)
	c.Lagging[c.Nodes[1].ID] = true
	c.RemoveNode(c.Nodes[0])
	c.WantRaftCalls("after the last voter was removed", c.Run(3*changeInterval), "log n2")
}

// A removed leader must hand over the leadership instead of revoking its own vote, and must not
// campaign again.
func TestRemovedLeaderHandsOver(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	c.RemoveNode(c.Self)
	got := c.Run(3 * changeInterval)
	if len(got) < 3 || slices.ContainsFunc(got, func(s string) bool { return s != "hand over to n2" }) {
		t.Fatalf("Raft requests of a removed leader = %q, want only handovers to n2, at least 3", got)
	}
	if s := c.Core.Status(c.Now); s.State != "removed" {
		t.Fatalf("the state of the removed node = %q, want removed", s.State)
	}
	c.Step(LeaderChanged{ID: c.Nodes[1].ID, Term: 2})
	c.Dead[c.Nodes[1].ID] = true
	c.WantRaftCalls("on a removed node after the new leader is lost", c.Run(2*time.Second))
}

// Nodes beyond the maximum number of voters must become nonvoters. When a voter is removed, one of
// them must be promoted.
func TestNodesBeyondMaxVoters(t *testing.T) {
	c := coretest.NewCluster(t, election.MaxVoters, 2)
	c.WantRaftCalls("with two nodes beyond the maximum number of voters", c.Run(3*changeInterval), "log n8", "log n9")
	c.Dead[c.Nodes[3].ID] = true
	c.Lagging[c.Nodes[7].ID] = true
	c.RemoveNode(c.Nodes[3])
	c.WantRaftCalls("after a voter was removed", c.Run(3*changeInterval), "remove n4", "vote n9")
	c.Lagging = map[fsm.InstanceID]bool{}
	c.RemoveNode(c.Nodes[7])
	c.WantRaftCalls("after a nonvoter was removed", c.Run(time.Second), "remove n8")
	if v := c.Core.Shared.VoterLog.Last.Voters; len(v) != election.MaxVoters {
		t.Fatalf("after a voter was replaced there are %d voters, want %d", len(v), election.MaxVoters)
	}
}

// A configuration change that Raft rejects is retried.
func TestServerRemovalIsRetried(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(changeInterval)
	c.RemoveNode(c.Nodes[2])
	if got := coretest.Effects[RemoveServer](c.Emitted); len(got) != 1 {
		t.Fatalf("removing a voter caused %d RemoveServer requests, want 1", len(got))
	}
	c.RunCursor = len(c.Emitted)
	c.Step(ServersChanged{Request: RemoveServer{ID: c.Nodes[2].ID}, Err: coretest.ErrKernel})
	c.WantRaftCalls("after Raft rejected the removal", c.Run(ProposalTimeout+time.Second), "remove n3")
}

// A new node at the address of a removed one must wait until the removed node has left the Raft
// configuration, because Raft allows only one server per address.
func TestFreshNodeAtTheSameAddress(t *testing.T) {
	for name, dead := range map[string]bool{"old node is dead": true, "old node is running": false} {
		t.Run(name, func(t *testing.T) {
			c := coretest.NewCluster(t, 3, 0)
			c.Run(2 * changeInterval)
			c.Dead[c.Nodes[2].ID] = dead
			c.SetVoters(c.Nodes...) // the set of voters has just changed
			c.Run(time.Second)
			c.RemoveNode(c.Nodes[2])
			fresh := c.Nodes[2]
			fresh.ID = fsm.InstanceID{77}
			c.Nodes = append(c.Nodes, fresh)
			c.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: fresh}})
			c.WantRaftCalls("before the voter change interval has passed", c.Run(changeInterval/2))
			c.WantRaftCalls("after the voter change interval", c.Run(3*changeInterval), "remove n3", "log n3",
				"vote n3")
		})
	}
}

// A new leader does not know which nodes have left the Raft configuration, so it must request their
// removal again.
func TestNextLeaderRepeatsRemoval(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(2 * changeInterval)
	c.RemoveNode(c.Nodes[2])
	c.WantRaftCalls("after a voter was removed", c.Run(time.Second), "remove n3")
	for term := range uint64(2) {
		c.Step(LeaderChanged{ID: c.Nodes[1].ID, Term: 2 + 2*term})
		c.Step(LeaderChanged{ID: c.Self.ID, Self: true, Term: 3 + 2*term})
		c.WantRaftCalls("after this node became the leader again", c.Run(time.Second), "remove n3")
	}
}

// The status must show a problem while a node's address in the cluster differs from that in its
// configuration file.
func TestNodeAddressMismatch(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	moved := c.Self
	moved.Address = netip.MustParseAddrPort("10.9.9.9:7950")
	for _, n := range []fsm.Node{moved, c.Self} {
		c.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: n}})
		c.Run(time.Second)
		if p := c.Core.Status(c.Now).Problems; (len(p) == 1) != (n == moved) {
			t.Fatalf("with the node registered at %v and configured at %v, problems = %q, "+
				"want one only if the addresses differ", n.Address, c.Self.Address, p)
		}
	}
}

// A node corrects its own name in the replicated state. A shared witness must not, because it does
// not know its name in each cluster.
func TestNodeCorrectsOwnName(t *testing.T) {
	for _, shared := range []bool{false, true} {
		c := coretest.NewCluster(t, 3, 0)
		c.Core.Shared.SharedWitness = shared
		other := c.Self
		other.Name = "witness-2"
		c.Apply(fsm.Command{Enrol: &fsm.Enrol{Node: other}})
		c.Run(ProposalTimeout + time.Second)
		proposed := slices.ContainsFunc(coretest.Effects[Propose](c.Emitted), func(p Propose) bool {
			return p.Command.Enrol != nil
		})
		if proposed == shared {
			t.Errorf("with a different name in the cluster and SharedWitness = %t, the node proposed a correction = "+
				"%t, want %t", shared, proposed, !shared)
		}
	}
}

// A removed instance must not rejoin, and its name must be available to another instance.
func TestRemovedInstanceCannotJoin(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.RemoveNode(c.Nodes[2])
	err := c.Core.Controller.Members.CheckJoin(c.Nodes[2])
	if !errors.Is(err, fsm.ErrRetired) || !strings.Contains(err.Error(), "delete its data_dir") {
		t.Fatalf("CheckJoin of a removed instance = %v, want ErrRetired with the advice to delete its data_dir", err)
	}
	fresh := c.Nodes[2]
	fresh.ID = fsm.InstanceID{77}
	if err := c.Core.Controller.Members.CheckJoin(fresh); err != nil {
		t.Fatalf("CheckJoin of a new instance with a removed node's name = %v, want nil", err)
	}
	fresh.Name = c.Nodes[1].Name
	if err := c.Core.Controller.Members.CheckJoin(fresh); !errors.Is(err, fsm.ErrNameTaken) {
		t.Fatalf("CheckJoin of a new instance with a current node's name = %v, want ErrNameTaken", err)
	}
}

// A removed owner must keep serving until its group is reassigned, and its release must then be
// accepted.
func TestRemovedOwnerKeepsServing(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossRelease)
	p.Apply(fsm.Command{Retire: &fsm.Retire{Node: p.Self.ID}})
	p.Run(2 * coretest.Lease)
	p.MustHold(true, false)
	p.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  p.Other.ID,
			Seen:   p.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonOwnerRemoved,
		},
	})
	p.MustHold(false, false)

	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: s.Other.ID, Reason: fsm.ReasonFirstOwner}})
	s.Advance(time.Second)
	renew := func() {
		s.ReceiveRenewal(election.Renewal{
			Groups: []election.GroupState{
				{Group: "web", Epoch: s.State.Assignments["web"].Epoch, Phase: election.PhaseServing},
			},
		})
		s.AdvanceWithoutInstall(5 * time.Millisecond)
	}
	renew()
	s.Apply(fsm.Command{Retire: &fsm.Retire{Node: s.Other.ID}})
	verdictsDuring := func(f func()) (got []election.LeaseVerdict) {
		for _, e := range coretest.Effects[Send](s.EffectsDuring(f)) {
			if a, is := coretest.DecodeFirst(t, e).(election.Answer); is && slices.Contains(e.To, s.Other.Address) {
				got = append(got, a.Groups[0].Verdict)
			}
		}
		return got
	}
	if got := verdictsDuring(renew); !slices.Equal(got, []election.LeaseVerdict{election.VerdictConfirmed}) {
		t.Fatalf("verdicts for the renewal of a removed node that still owns the group = %v, want one confirmation",
			got)
	}
	s.Apply(fsm.Command{
		Assign: &fsm.Assign{
			Group:  "web",
			Owner:  s.Self.ID,
			Seen:   s.State.Assignments["web"].Epoch,
			Reason: fsm.ReasonOwnerRemoved,
		},
	})
	s.ReceiveRelease(election.GroupRelease{Group: "web", At: s.Now})
	s.Step(Datagram{Message: election.Release{Sender: election.Sender{Cluster: fsm.ClusterID{8}, From: s.Other.ID}}})
	s.Advance(30 * time.Millisecond)
	if v := s.VIP(); v.State != "active" {
		t.Fatalf("30ms after the removed owner's release, the new owner's state = %q, want active", v.State)
	}
}

// The leader must not change the voters until it has seen the previous change committed, however
// long ago that change was.
func TestChangeWaitsForTheCommit(t *testing.T) {
	s := coretest.NewSingleNode(t, time.Hour)
	s.Form(coretest.Document())
	s.Step(LeaderChanged{ID: s.Self.ID, Self: true, Term: 1})
	s.Apply(fsm.Command{Lead: &fsm.Lead{Node: s.Self.ID}})
	s.AdvanceWithoutInstall(election.VoterChangeInterval(5 * time.Second))
	if !s.Core.Controller.Members.MayChangeVoters() {
		t.Fatal("MayChangeVoters() = false after the voter change interval has passed, want true")
	}
	next := s.Core.Shared.VoterLog
	next.Previous = next.Last
	next.LastCommitted = false
	next.Last.Index++
	s.Step(VotersChanged{Log: next})
	s.AdvanceWithoutInstall(time.Second)
	if s.Core.Controller.Members.MayChangeVoters() {
		t.Fatal("MayChangeVoters() = true while the last voter change is uncommitted, want false")
	}
}

// Of two clusters with the same name, the one that can serve survives. A cluster must not claim to
// be able to serve if no node could ever hold a group, and must not deny it for lack of
// information.
func TestCanServe(t *testing.T) {
	for name, tt := range map[string]struct {
		prepare func(*coretest.Cluster)
		atOnce  bool
		later   bool
	}{
		"all nodes healthy": {func(*coretest.Cluster) {}, true, true},
		"other nodes' state unknown": {func(c *coretest.Cluster) {
			c.Drain(0)
			c.Dead[c.Nodes[1].ID] = true
			c.Dead[c.Nodes[2].ID] = true
		}, true, true},
		"all nodes drained": {func(c *coretest.Cluster) { c.Drain(0); c.Drain(1); c.Drain(2) }, false, false},
		"all nodes drained, one still owns the group": {func(c *coretest.Cluster) {
			c.Assign(1)
			c.Drain(0)
			c.Drain(1)
			c.Drain(2)
		}, true, true},
		"all priorities 0": {func(c *coretest.Cluster) {
			c.SetPriorities(map[string]uint8{"n1": 0, "n2": 0, "n3": 0})
		}, false, false},
		"no undrained node has the interface": {func(c *coretest.Cluster) {
			c.Drain(0)
			c.EditRenewal = reportNoInterface
		}, true, false},
	} {
		c := coretest.NewCluster(t, 3, 0)
		tt.prepare(c)
		if got := c.Core.Controller.CanServe(); got != tt.atOnce {
			t.Errorf("%s: CanServe() right after the start = %t, want %t", name, got, tt.atOnce)
		}
		c.Run(5 * time.Second)
		if got := c.Core.Controller.CanServe(); got != tt.later {
			t.Errorf("%s: CanServe() after 5s = %t, want %t", name, got, tt.later)
		}
	}
}

func reportNoInterface(_ fsm.Node, r *election.Renewal) {
	r.Groups = []election.GroupState{{Group: "web", Phase: election.PhaseIdle, Unfit: election.UnfitNoDevice}}
}
