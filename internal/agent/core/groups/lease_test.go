package groups_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A node that is partitioned from the majority must release its group when the lease expires. Only
// the exact setting on_quorum_loss: hold may change that.
func TestQuorumLossReleasesByDefault(t *testing.T) {
	for _, loss := range []fsm.QuorumLossPolicy{0, fsm.QuorumLossRelease} {
		p := coretest.NewPair(t, loss)
		p.Partitioned = true
		p.Run(coretest.Lease + 5*time.Millisecond)
		p.MustHold(false, false)
	}
}

// With on_quorum_loss: hold, the node must keep the group for the whole partition. It must not hold
// it unconfirmed earlier than necessary, and must log that state immediately and periodically.
// Normal operation resumes when replies arrive.
func TestHoldUnconfirmed(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossHold)
	p.Partitioned = true
	deadline := p.Deadline
	p.Run(deadline.Sub(p.Now) - coretest.RenewInterval/2 - 3*time.Millisecond)
	p.MustHold(true, false)
	var errorLogs []string
	p.Run(coretest.RenewInterval)
	for range 25 * 4 {
		p.MustHold(true, true)
		p.Run(250 * time.Millisecond)
	}
	for _, e := range coretest.Effects[Log](p.Emitted) {
		if e.Level == Error {
			errorLogs = append(errorLogs, e.Text)
		}
	}
	if len(errorLogs) != 3 || !strings.Contains(errorLogs[2], "WITHOUT QUORUM") {
		t.Fatalf("errors logged in 25s without a quorum = %q, want 3, the last containing \"WITHOUT QUORUM\"",
			errorLogs)
	}
	p.Partitioned = false
	p.Run(3 * coretest.Lease)
	p.MustHold(true, false)
	p.Partitioned = true
	p.Run(coretest.Lease)
	p.MustHold(true, true)
}

// Each of these cases must end an unconfirmed hold permanently. The group closes, and must not
// reopen until a majority confirms it.
func TestUnconfirmedHoldEnds(t *testing.T) {
	for name, end := range map[string]func(p *coretest.Cluster){
		"the process is paused": func(p *coretest.Cluster) { p.Freeze(2 * coretest.Lease) },
		"a voter replies stale": func(p *coretest.Cluster) { receiveStaleReply(p.SingleNode) },
		"a voter replies stale with keep_connections": func(p *coretest.Cluster) {
			keepConnections(p.SingleNode, keepFor)
			receiveStaleReply(p.SingleNode)
		},
		"a peer requests a newer epoch": func(p *coretest.Cluster) {
			p.ReceiveRenewal(election.Renewal{
				Groups: []election.GroupState{{Group: "web", Epoch: 99, Phase: election.PhaseWaiting}},
			})
		},
		"reassigned to another node": func(p *coretest.Cluster) {
			p.AssignToOther()
		},
		"reassigned to this node": func(p *coretest.Cluster) {
			p.Apply(fsm.Command{
				Assign: &fsm.Assign{
					Group:  "web",
					Owner:  p.Self.ID,
					Seen:   p.State.Assignments["web"].Epoch,
					Reason: fsm.ReasonMove,
				},
			})
		},
		"the voters are reachable but do not reply": func(p *coretest.Cluster) {
			p.Partitioned = false
			p.NoReplies = true
		},
		"the voters are reachable but not ready": func(p *coretest.Cluster) {
			p.Partitioned = false
			p.Verdict = election.VerdictNotReady
		},
		"the interface goes down": func(p *coretest.Cluster) {
			p.Step(LinkChanged{Name: "eth0"})
			p.Run(coretest.Lease)
			p.Step(LinkChanged{Name: "eth0", OK: true})
		},
		"the node stops": func(p *coretest.Cluster) { p.Step(Stop{}) },
		"on_quorum_loss changes to release": func(p *coretest.Cluster) {
			doc := p.State.Document
			doc.Groups = coretest.Document().Groups
			doc.Groups[0].VRRP = fsm.VRRP{}
			p.ReplaceConfig(doc)
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := coretest.NewPair(t, fsm.QuorumLossHold)
			p.Partitioned = true
			p.Run(2 * time.Second)
			p.MustHold(true, true)
			end(p)
			p.Run(coretest.Lease + 50*time.Millisecond)
			p.Partitioned = true
			p.MustHold(false, false)
			p.Run(2 * time.Second)
			p.MustHold(false, false)
		})
	}
}

// A process that was delayed as its lease ran out may have unread replies, so it must not hold the
// group unconfirmed.
func TestLateProcessDoesNotHold(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossHold)
	p.Partitioned = true
	p.Freeze(coretest.RenewInterval + 30*time.Millisecond)
	p.Run(coretest.Lease)
	p.MustHold(false, false)
}

// A process that has just started has never been confirmed, so it must not hold a group
// unconfirmed.
func TestFreshStartDoesNotHold(t *testing.T) {
	p := &coretest.Cluster{SingleNode: coretest.NewSingleNode(t, time.Hour), Partitioned: true}
	set := election.VoterSet{Term: 1, Index: 2, Voters: []fsm.InstanceID{p.Self.ID, p.Other.ID}}
	p.Step(VotersChanged{Log: election.VoterLog{Last: set, LastCommitted: true}})
	doc := coretest.Document()
	doc.Groups[0].OnQuorumLoss = fsm.QuorumLossHold
	p.Form(doc)
	p.Apply(fsm.Command{Assign: &fsm.Assign{Group: "web", Owner: p.Self.ID, Reason: fsm.ReasonFirstOwner}})
	p.Run(5 * time.Second)
	p.MustHold(false, false)
}

// An unconfirmed group must close immediately, without waiting for its connections to be reset.
func TestUnconfirmedGroupClosesImmediately(t *testing.T) {
	p := coretest.NewPair(t, fsm.QuorumLossHold)
	p.Partitioned = true
	p.Run(2 * coretest.Lease)
	p.MustHold(true, true)
	p.SlowReset = true
	effects := p.EffectsDuring(p.AssignToOther)
	if closed, _ := coretest.CountFenceUpdates(effects); closed != 1 ||
		len(coretest.Effects[ResetConnections](effects)) != 0 {
		t.Errorf("moving an unconfirmed group caused %d fence closes and the resets %+v, "+
			"want 1 immediate close and no reset to wait for", closed, coretest.Effects[ResetConnections](effects))
	}
}

// A node must release a group when a voter reports a newer owner, even before it has learned who
// that is.
func TestStaleReplyReleasesGroup(t *testing.T) {
	s := coretest.NewOwner(t)
	s.Emitted = nil
	receiveStaleReply(s)
	if got := coretest.Effects[SetFence](s.Emitted); len(got) == 0 || got[len(got)-1].Until != 0 {
		t.Fatalf("after a voter reported a newer owner, fence writes = %v, want the last one to close the fence", got)
	}
}

// receiveStaleReply delivers a reply in which the other node, as a voter, reports a newer owner of
// web.
func receiveStaleReply(s *coretest.SingleNode) {
	s.Step(Datagram{Message: election.Answer{
		Sender: election.Sender{Cluster: fsm.ClusterID{9}, From: s.Other.ID},
		Echo:   election.Timestamp{Boot: election.BootID{1}, At: s.Now},
		Lease:  coretest.Lease,
		Groups: []election.GroupAnswer{
			{Group: "web", Epoch: s.State.Assignments["web"].Epoch, Verdict: election.VerdictNotOwner},
		},
	}})
}
