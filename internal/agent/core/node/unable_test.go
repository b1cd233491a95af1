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
	for name, say := range map[string]func(n fsm.Node, r *election.Renewal){
		"deaf":            func(n fsm.Node, r *election.Renewal) { r.Hears = []election.PeerContact{{Node: n.ID}} },
		"without a disk":  func(_ fsm.Node, r *election.Renewal) { r.Health.VoterReady = false },
		"as it should be": func(fsm.Node, *election.Renewal) {},
	} {
		c := coretest.NewCluster(t, 3, 0)
		c.Run(time.Second)
		sick := c.Nodes[2]
		c.EditRenewal = func(n fsm.Node, r *election.Renewal) {
			if n.ID == sick.ID {
				say(n, r)
			}
		}
		c.Run(coretest.RenewInterval)
		if why := c.Core.Shared.UnableReason(c.Now, sick.ID); why != "" && name == "without a disk" {
			t.Errorf("%s, at once: %q", name, why)
		}
		c.Run(4 * coretest.Lease)
		_, err := c.Core.Controller.Move("web", sick.Name)
		for _, m := range c.Core.Status(c.Now).Members {
			if bad := m.Name == sick.Name && name != "as it should be"; bad != (m.UnableReason != "") ||
				bad == m.Ready {
				t.Errorf("%s: %s is ready: %v, unable: %q", name, m.Name, m.Ready, m.UnableReason)
			}
		}
		if (err != nil) != (name != "as it should be") {
			t.Errorf("%s: a move there: %v", name, err)
		}
	}
}

// A node with a full disk is restarted after space was freed. Its voter waits a while, as after
// every start, and this must not be reported as a disk failure.
func TestAbleAfterRestart(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	sick := c.Nodes[2]
	applied := uint64(1) << 20
	c.EditRenewal = func(n fsm.Node, r *election.Renewal) {
		if n.ID == sick.ID {
			r.Health.VoterReady = false
			r.Applied = applied
		}
	}
	c.Run(4 * coretest.Lease)
	if c.Core.Shared.UnableReason(c.Now, sick.ID) == "" {
		t.Fatal("a node that writes nothing seems to be well")
	}
	applied = 0
	c.Run(coretest.RenewInterval)
	if why := c.Core.Shared.UnableReason(c.Now, sick.ID); why != "" {
		t.Errorf("just after its restart: %s", why)
	}
}

func TestOwnDiskFailure(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	c.Step(DiskHealthChanged{Err: errors.New("no space left")})
	if m := c.Core.Status(c.Now).Members[0]; m.Ready || !strings.Contains(m.UnableReason, "no space left") {
		t.Errorf("this node is ready: %v, unable: %q", m.Ready, m.UnableReason)
	}
}

// The other nodes receive nothing from this node, because its datagrams are misrouted. Its own
// status must report a problem.
func TestStatusReportsLostOutboundTraffic(t *testing.T) {
	c := coretest.NewCluster(t, 3, 0)
	c.Run(time.Second)
	said := func() bool {
		return slices.ContainsFunc(c.Core.Status(c.Now).Problems, func(p string) bool {
			return strings.Contains(p, "this node is not operational: it cannot exchange UDP datagrams with a majority")
		})
	}
	if said() {
		t.Error("a node that is heard says that it is not")
	}
	c.EditRenewal = func(_ fsm.Node, r *election.Renewal) {
		r.Hears = slices.DeleteFunc(r.Hears, func(h election.PeerContact) bool { return h.Node == c.Nodes[0].ID })
	}
	c.Run(4 * coretest.Lease)
	if !said() {
		t.Errorf("problems: %q", c.Core.Status(c.Now).Problems)
	}
}
