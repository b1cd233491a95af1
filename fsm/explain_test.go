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
		fmt.Fprintf(&b, "  %s %d %v: %s\n", c.Name, c.Score, c.Fit, strings.Join(c.Why, ", "))
	}
	for _, n := range e.Next {
		fmt.Fprintf(&b, "  > %s\n", n)
	}
	return b.String()
}

func (sc *scene) explain(group, want string) {
	sc.t.Helper()
	e, err := Explain(sc.s, sc.v, group)
	if err != nil {
		sc.t.Fatal(err)
	}
	if got := formatExplanation(e); got != strings.TrimPrefix(want, "\n") {
		sc.t.Errorf("Explain(%q) =\n%s\nwant%s", group, got, want)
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
  n2 100 true: owns the group
  n1 150 true: has been eligible for 12s of the 30s preempt delay
  n3 80 true: owns db, which must be apart from this group, has priority 100, adjusted by -20 for health checks and tracked interfaces
  n4 0 false: has priority 0 for this group and is excluded
  w 0 false: is a witness and never holds a VIP
  > if n2 fails, the group moves to n1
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
  n3 100 true: owns the group, owns db, which must be apart from this group
  n2 100 true: 
  n1 150 true: failed to bring up the group 2×
  n4 0 false: is unreachable from a majority of voters, has priority 0 for this group and is excluded
  w 0 false: is a witness and never holds a VIP
  > if n3 fails, the group moves to n2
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
  w 0 false: is a witness and never holds a VIP
  > the group is moving to n1: it has no owner
`)
	sc.on("web=n1 db=n1", ReasonFirstOwner)
	sc.failing("db", "n2")
	sc.node("n3", func(n *NodeView) { n.Stopping = true })
	sc.explain("web", `
web leader owner="n1" reason="first" together=[db]
  n1 100 true: owns the group, is the Raft leader
  n2 100 false: fails a health check for db (which moves with this group)
  n3 100 false: is stopping
  w 0 false: is a witness and never holds a VIP
  > if n1 fails, the group moves to the new leader, or to n2
  > placement is leader: the owner keeps the group even if another node becomes the leader
`)
	sc.do(Command{Drain: &Drain{Node: sc.id("n1"), Drained: true}})
	sc.failing("web", "n1", "n2")
	sc.node("n1", func(n *NodeView) { n.Overdue = map[string]bool{"db": true} })
	sc.explain("web", `
web leader owner="n1" reason="first" together=[db]
  n1 100 false: owns the group, is drained, fails a health check for this group, is the Raft leader
  n2 100 false: fails a health check for this group
  n3 100 false: is stopping
  w 0 false: is a witness and never holds a VIP
  > the VIPs are being taken down: no node passes the health checks, and when_all_fail is release
`)
	sc.want("web=-:all-fail db=n2:not-open")
	sc.explain("web", `
web leader owner="" reason="all-fail" together=[db]
  n2 100 false: fails a health check for this group
  n1 100 false: is drained, fails a health check for this group, is the Raft leader
  n3 100 false: is stopping
  w 0 false: is a witness and never holds a VIP
  > no node is eligible; the group will go to the first node that becomes eligible
`)
	sc.explain("db", `
db leader owner="n2" reason="not-open" together=[web]
  n2 100 false: owns the group, fails a health check for this group
  n1 100 false: is drained, did not bring up this group in time, is the Raft leader
  n3 100 false: is stopping
  w 0 false: is a witness and never holds a VIP
  > the group should move (check-failed), but stays until another node is eligible: its owner fails a health check, or a weighted one has lowered its score
  > the groups that must be together are split, because every node is ineligible `+
		`for one of them or recently failed to bring it up; they will be reunited as soon as one node can own them all
  > placement is leader: the owner keeps the group even if another node becomes the leader
`)
}

func TestExplainUnknownGroup(t *testing.T) {
	_, err := Explain(formed(t, web, db), PlacementView{}, "nosuch")
	if !errors.Is(err, ErrUnknown) ||
		!strings.Contains(err.Error(), `unknown group "nosuch"; configured groups: web, db`) {
		t.Fatalf("Explain(unknown group) = %v, want ErrUnknown that lists the configured groups", err)
	}
}

func TestExplanationInJSON(t *testing.T) {
	e := must.Get(Explain(newScene(t, 1, doc(web)).s, PlacementView{}, "web"))(t)
	data := must.Get(json.Marshal(e))(t)
	want := `{"group":"web","placement":"leader","owner":"","epoch":0,"reason":"","candidates":[` +
		`{"name":"n1","score":100,"fit":false,"why":["is unreachable from a majority of voters"]},` +
		`{"name":"w","score":0,"fit":false,"why":["is a witness and never holds a VIP"]}],` +
		`"next":["no node is eligible; the group will go to the first node that becomes eligible"]}`
	if string(data) != want {
		t.Fatalf("explanation as JSON:\n got %s\nwant %s", data, want)
	}
}
