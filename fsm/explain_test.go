package fsm

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// formatExplanation renders an explanation as text, with one line per candidate and per event.
func formatExplanation(e Explanation) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s %s owner=%q reason=%q together=%v\n", e.Group, e.Placement, e.Owner, e.Reason, e.Together)
	for _, c := range e.Candidates {
		line := fmt.Sprintf("  %s %d %v: %s", c.Name, c.Score, c.Fit, strings.Join(c.Why, ", "))
		fmt.Fprintln(&b, strings.TrimRight(line, " "))
	}
	for _, n := range e.Next {
		fmt.Fprintf(&b, "  > %s\n", n)
	}
	return b.String()
}

func (sc *scene) explain(group, want string) {
	sc.t.Helper()
	e, err := ExplainMoves(sc.s, sc.v, group, Place(sc.s, sc.v))
	if err != nil {
		sc.t.Fatal(err)
	}
	if got := formatExplanation(e); got != strings.TrimPrefix(want, "\n") {
		sc.t.Errorf("ExplainMoves(%q) =\n%s\nwant%s", group, got, want)
	}
}

func TestExplainPriority(t *testing.T) {
	g := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 150, "n4": 0},
		Preempt{Yes: true, Delay: 30 * time.Second})
	g.Checks = []string{"c"}
	g.Apart = []string{"db"}
	d := doc(g, db)
	d.Checks = []Check{check("c")}
	d.Checks[0].Weight = -20
	sc := newScene(t, 4, d).on("web=n2 db=n3", ReasonLost)
	sc.adjust("n3", "web", -20)
	sc.node("n1", func(n *NodeView) { n.FitFor = map[string]time.Duration{"web": 12 * time.Second} })
	sc.explain("web", `
web priority owner="n2" reason="owner-lost" together=[]
  n2 100 true:
  n1 150 true: has been eligible for 12s of the 30s preempt delay
  n3 80 true: owns db, which must be apart from this group, has priority 100, adjusted by -20 for health checks and tracked interfaces
  n4 0 false:
  w 0 false:
  > preempt: the group moves to a node with a higher score once that node has been eligible for 30s
  > if a weighted health check or interface lowers the owner's score below another node's, the group moves regardless of preempt; a node that overtakes the owner by its own recovery waits for the preempt delay
`)
	sc.node("n1", func(n *NodeView) {
		n.FitFor = nil
		n.Failed = map[string]int{"web": 2}
	})
	sc.on("web=n3", ReasonMove)
	sc.adjust("n3", "web", 0)
	sc.node("n4", func(n *NodeView) { n.Alive = false })
	sc.explain("web", `
web priority owner="n3" reason="move" together=[]
  n3 100 true: owns db, which must be apart from this group
  n2 100 true:
  n1 150 true:
  n4 0 false:
  w 0 false:
  > the group was moved manually: preempt does not apply until it fails over or is moved again
  > if a weighted health check or interface lowers the owner's score below another node's, the group moves regardless of preempt; a node that overtakes the owner by its own recovery waits for the preempt delay
  > the group must be apart from db, which is moving to n1
`)
	sc.want("db=n1:apart")
}

func TestExplainStates(t *testing.T) {
	one := web
	two := db
	one.Together = []string{"db"}
	one.WhenAllFail = AllFailRelease
	sc := newScene(t, 3, doc(one, two))
	sc.explain("web", `
web leader owner="" reason="" together=[db]
  n1 100 true: is the Raft leader
  n2 100 true:
  n3 100 true:
  w 0 false:
  > the group is moving to n1: it has no owner
`)
	sc.on("web=n1 db=n1", ReasonFirstOwner)
	sc.failing("db", "n2")
	sc.node("n3", func(n *NodeView) { n.Stopping = true })
	sc.explain("web", `
web leader owner="n1" reason="first" together=[db]
  n1 100 true: is the Raft leader
  n2 100 false:
  n3 100 false:
  w 0 false:
  > placement is leader: the owner keeps the group even if another node becomes the leader
`)
	sc.do(Command{Drain: &Drain{Node: sc.id("n1"), Drained: true}})
	sc.failing("web", "n1", "n2")
	sc.node("n1", func(n *NodeView) { n.Overdue = map[string]bool{"db": true} })
	sc.explain("web", `
web leader owner="n1" reason="first" together=[db]
  n1 100 false: is the Raft leader
  n2 100 false:
  n3 100 false:
  w 0 false:
  > the VIPs are being taken down: no node passes the health checks, and when_all_fail is release
`)
	sc.want("web=-:all-fail db=n2:not-open")
	sc.explain("web", `
web leader owner="" reason="all-fail" together=[db]
  n2 100 false:
  n1 100 false: is the Raft leader
  n3 100 false:
  w 0 false:
  > no node is eligible; the group will go to the first node that becomes eligible
`)
	sc.explain("db", `
db leader owner="n2" reason="not-open" together=[web]
  n2 100 false:
  n1 100 false: is the Raft leader
  n3 100 false:
  w 0 false:
  > the group should move (check-failed), but stays until another node is eligible: its owner fails a health check, or a weighted one has lowered its score
  > the groups that must be together are split, because every node is ineligible `+
		`for one of them or recently failed to bring it up; they will be reunited as soon as one node can own them all
  > placement is leader: the owner keeps the group even if another node becomes the leader
`)
}

func TestExplainUnknownGroup(t *testing.T) {
	_, err := ExplainMoves(formed(t, web, db), PlacementView{}, "nosuch", nil)
	if !errors.Is(err, ErrUnknown) ||
		!strings.Contains(err.Error(), `unknown group "nosuch"; configured groups: web, db`) {
		t.Fatalf("ExplainMoves(unknown group) = %v, want ErrUnknown that lists the configured groups", err)
	}
}

func TestExplanationInJSON(t *testing.T) {
	e := must.Get(ExplainMoves(newScene(t, 1, doc(web)).s, PlacementView{}, "web", nil))(t)
	data := must.Get(json.Marshal(e))(t)
	want := `{"group":"web","placement":"leader","owner":"","epoch":0,"reason":"","candidates":[` +
		`{"name":"n1","score":100,"fit":false,"why":[]},` +
		`{"name":"w","score":0,"fit":false,"why":[]}],` +
		`"next":["no node is eligible; the group will go to the first node that becomes eligible"]}`
	if string(data) != want {
		t.Fatalf("explanation as JSON:\n got %s\nwant %s", data, want)
	}
}
