package fsm

import (
	"strings"
	"testing"
)

// primary makes the role check of a group pass on the named node, and fail on all other members.
func (sc *scene) primary(group, name string) {
	for _, member := range []string{"n1", "n2", "n3"} {
		sc.node(member, func(n *NodeView) {
			put(&n.Failing, group, member != name)
			put(&n.OtherRole, group, member != name)
		})
	}
}

func TestGroupFollowsRole(t *testing.T) {
	sc := newScene(t, 3, doc(group("db", "10.0.0.1/24")))
	sc.primary("db", "")
	sc.want("")
	sc.primary("db", "n2")
	sc.want("db=n2:first")

	sc.alive("n2", false)
	sc.want("")
	e, err := ExplainMoves(sc.s, sc.v, "db", nil)
	if err != nil || !strings.Contains(e.Next[0], "no other node passes the role check") {
		t.Errorf("ExplainMoves() without a primary = %q, %v; want it to report that no node passes the role check", e.Next, err)
	}
	if replica := e.Candidates[1]; replica.Fit {
		t.Errorf("ExplainMoves() lists the replica %s as eligible, want it excluded", replica.Name)
	}

	sc.alive("n2", true)
	sc.primary("db", "") // the owner was demoted, and keeps the group under AllFailKeep
	sc.want("")
	sc.primary("db", "n3")
	sc.want("db=n3:check-failed")

	// A primary with another failure still replaces a lost owner.
	sc.primary("db", "n2")
	sc.failing("db", "n1", "n2", "n3")
	sc.alive("n3", false)
	sc.want("db=n2:owner-lost")
}

// A role check without a result must neither attract a group nor take it from its owner.
func TestUnknownRole(t *testing.T) {
	g := preferring("db", "10.0.0.1/24", map[string]uint8{"n2": 200}, Preempt{Yes: true})
	g.WhenAllFail = AllFailRelease
	sc := newScene(t, 2, doc(g)).on("db=n1", ReasonFirstOwner)
	for _, name := range []string{"n1", "n2"} {
		sc.node(name, func(n *NodeView) { put(&n.OtherRole, "db", true) })
	}
	sc.want("")
	sc.do(Command{Drain: &Drain{Node: sc.id("n1"), Drained: true}})
	sc.want("")
}

func TestRoleWithTogether(t *testing.T) {
	web := group("web", "10.0.0.2/24")
	web.Together = []string{"db"}
	sc := newScene(t, 3, doc(group("db", "10.0.0.1/24"), web))
	sc.primary("db", "n2")
	sc.want("db=n2:first web=n2:first")
	sc.alive("n2", false)
	sc.want("web=n1:owner-lost")
	sc.alive("n2", true)
	sc.want("web=n2:together")
}

// A group that shares a link-local address must not follow the others to a node in another role.
func TestRoleWithSharedLinkLocal(t *testing.T) {
	sc := newScene(t, 3, sharedGatewayDoc(nil))
	sc.primary("red", "n1")
	sc.want("red=n1:first green=n1:first blue=n1:first")
	sc.alive("n1", false)
	sc.want("red=-:all-fail green=n2:owner-lost blue=n2:owner-lost")
	sc.primary("red", "n2")
	sc.want("red=n2:restore")
}
