package node_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// A reachable voter may be unable to receive, or may have a full disk. It reports both in its
// renewals, and the other nodes must neither rely on it nor move a group to it. A voter that has
// just started sends the same report, which is not a problem.
func TestUnableVoterIsReported(t *testing.T) {
	for name, edit := range map[string]func(n fsm.Node, r *election.Renewal){
		"cannot receive": func(n fsm.Node, r *election.Renewal) { r.Hears = []election.PeerContact{{Node: n.ID}} },
		"disk full":      func(_ fsm.Node, r *election.Renewal) { r.Health.VoterReady = false },
		"healthy":        func(fsm.Node, *election.Renewal) {},
	} {
		c := coretest.NewCluster(t, 3, 0)
		c.Run(time.Second)
		peer := c.Nodes[2]
		c.EditRenewal = func(n fsm.Node, r *election.Renewal) {
			if n.ID == peer.ID {
				edit(n, r)
			}
		}
		c.Run(coretest.RenewInterval)
		if why := c.Core.Shared.UnableReason(c.Now, peer.ID); why != "" && name == "disk full" {
			t.Errorf("%s: UnableReason after one renewal = %q, want none yet, because the peer may have just started",
				name, why)
		}
		c.Run(4 * coretest.Lease)
		_, err := c.Core.Controller.Move("web", peer.Name)
		for _, m := range c.Core.Status(c.Now).Members {
			if unable := m.Name == peer.Name && name != "healthy"; unable != (m.UnableReason != "") ||
				unable == m.Ready {
				t.Errorf("n3 %s: member %s has Ready = %t and UnableReason = %q, "+
					"want Ready = %t, and a reason only if not ready", name, m.Name, m.Ready, m.UnableReason, !unable)
			}
		}
		if (err != nil) != (name != "healthy") {
			t.Errorf("n3 %s: Move(web, n3) = %v, want an error unless n3 is healthy", name, err)
		}
	}
}

// A node with a full disk is restarted after space was freed. Its voter waits a while, as after
// every start, and this must not be reported as a disk failure.
func TestAbleAfterRestart(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	peer := c.Nodes[2]
	applied := uint64(1) << 20
	c.EditRenewal = func(n fsm.Node, r *election.Renewal) {
		if n.ID == peer.ID {
			r.Health.VoterReady = false
			r.Applied = applied
		}
	}
	c.Run(4 * coretest.Lease)
	if c.Core.Shared.UnableReason(c.Now, peer.ID) == "" {
		t.Fatal("UnableReason of a peer whose voter has not been ready for four leases is empty, want a reason")
	}
	applied = 0
	c.Run(coretest.RenewInterval)
	if why := c.Core.Shared.UnableReason(c.Now, peer.ID); why != "" {
		t.Errorf("UnableReason of a peer that has just restarted = %q, want none", why)
	}
}

func TestOwnDiskFailure(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	c.Step(DiskHealthChanged{Err: errors.New("no space left")})
	if m := c.Core.Status(c.Now).Members[0]; m.Ready || !strings.Contains(m.UnableReason, "no space left") {
		t.Errorf("after a disk failure this node has Ready = %t and UnableReason = %q, want false and the disk error",
			m.Ready, m.UnableReason)
	}
}

// The other nodes receive nothing from this node, because its datagrams are misrouted. Its own
// status must report a problem.
func TestStatusReportsLostOutboundTraffic(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	reportsProblem := func() bool {
		return slices.ContainsFunc(c.Core.Status(c.Now).Problems, func(p string) bool {
			return strings.Contains(p, "this node is not operational: it cannot exchange UDP datagrams with a majority")
		})
	}
	if reportsProblem() {
		t.Error("a node that all peers can reach reports that it cannot exchange datagrams, want no such problem")
	}
	c.EditRenewal = func(_ fsm.Node, r *election.Renewal) {
		r.Hears = slices.DeleteFunc(r.Hears, func(h election.PeerContact) bool { return h.Node == c.Nodes[0].ID })
	}
	c.Run(4 * coretest.Lease)
	if !reportsProblem() {
		t.Errorf("problems of a node whose datagrams reach no peer = %q, want one that says it cannot exchange UDP datagrams",
			c.Core.Status(c.Now).Problems)
	}
}
