package fsm

import (
	"fmt"
	"testing"
	"time"
)

func TestApart(t *testing.T) {
	one := web
	two := db
	two.Apart = []string{"web"}
	sc := newScene(t, 2, doc(one, two))
	sc.want("web=n1:first db=n2:first")
	sc.alive("n1", false)
	sc.want("web=n2:owner-lost") // no other node is left
	sc.alive("n1", true)
	sc.want("db=n1:apart") // the later group in the configuration moves
	sc.on("db=n2", ReasonMove)
	sc.want("web=n1:apart") // the manually moved group stays
	sc.node("n2", func(n *NodeView) { n.Failing = map[string]bool{"db": true} })
	sc.want("db=n1:check-failed web=n2:apart")
	sc.node("n2", func(n *NodeView) { n.Unfit = map[string]bool{"web": true} })
	sc.want("web=n1:owner-unfit") // sharing a node is better than having no owner
}

// TestApartByPriority checks that, of two conflicting groups, the one that gains score moves, so
// that no preemption is needed afterwards.
func TestApartByPriority(t *testing.T) {
	one := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 150}, Preempt{})
	two := preferring("db", "10.0.0.2/24", map[string]uint8{"n2": 150}, Preempt{})
	one.Apart = []string{"db"}
	sc := newScene(t, 2, doc(one, two)).on("web=n2 db=n2", ReasonLost)
	sc.want("web=n1:apart")
	// Neither group preempts if it would then share a node with the other.
	one.Preempt = Preempt{Yes: true}
	two.Preempt = Preempt{Yes: true}
	two.Priority = one.Priority
	sc.do(Command{Replace: &Replace{Seen: 1, Document: doc(one, two)}})
	sc.want("")
}

func TestTogether(t *testing.T) {
	one := web
	two := db
	one.Together = []string{"db"}
	sc := newScene(t, 3, doc(one, two))
	sc.want("web=n1:first db=n1:first")
	sc.alive("n1", false)
	sc.want("web=n2:owner-lost db=n2:owner-lost")
	sc.alive("n1", true)
	sc.failing("db", "n2")
	sc.want("web=n1:together db=n1:check-failed")
	sc.on("db=n3", ReasonMove)
	sc.want("web=n3:together") // the other groups follow a manual move
	sc.failing("db", "n1", "n2", "n3")
	sc.want("") // no node is eligible for both
	sc.failing("db", "n2", "n3")
	sc.want("web=n1:together db=n1:check-failed")
}

// TestTogetherSplit checks that groups are placed separately, but with their siblings where
// possible, while no node is eligible for all of them.
func TestTogetherSplit(t *testing.T) {
	one := web
	two := db
	one.Together = []string{"db"}
	sc := newScene(t, 3, doc(one, two)).on("web=n1 db=n1", ReasonFirstOwner)
	sc.failing("web", "n1")
	sc.failing("db", "n2")
	sc.want("web=n3:check-failed db=n3:together")
	sc = newScene(t, 3, doc(one, two)).on("web=n1 db=n1", ReasonFirstOwner)
	sc.failing("web", "n1", "n3")
	sc.failing("db", "n2", "n3")
	sc.want("web=n2:check-failed")
	sc.failing("db", "n3")
	sc.want("db=n2:together") // joins the group that moved last
	sc.failing("web", "n1", "n2", "n3")
	sc.alive("n2", false)
	sc.want("web=n1:owner-lost db=n1:owner-lost")
}

// TestTogetherAvoidsNodeThatFailedToOpen checks that a served group does not follow another to the
// only node eligible for both if that node recently failed to bring one up.
func TestTogetherAvoidsNodeThatFailedToOpen(t *testing.T) {
	one := web
	two := db
	one.Together = []string{"db"}
	sc := newScene(t, 3, doc(one, two)).on("web=n3 db=n2", ReasonFirstOwner)
	sc.failing("web", "n1", "n2")
	sc.failing("db", "n1")
	sc.node("n3", func(n *NodeView) { n.Failed = map[string]int{"db": 1} })
	sc.want("")
	sc.node("n3", func(n *NodeView) { n.Failed = nil })
	sc.want("db=n3:together")

	// Nor does one group leave the other while both are being served.
	sc = newScene(t, 2, doc(one, two)).on("web=n1 db=n1", ReasonFirstOwner)
	sc.failing("web", "n1")
	sc.failing("db", "n1")
	sc.node("n2", func(n *NodeView) { n.Failed = map[string]int{"db": 1} })
	sc.want("")
	sc.node("n2", func(n *NodeView) { n.Failed = nil })
	sc.want("web=n2:check-failed db=n2:check-failed")
}

// TestApartWaits checks that separating groups avoids nodes that failed to bring them up, and
// respects the preempt delay.
func TestApartWaits(t *testing.T) {
	one := preferring("web", "10.0.0.1/24", nil, Preempt{Yes: true, Delay: time.Minute})
	two := db
	one.Apart = []string{"db"}
	sc := newScene(t, 2, doc(two, one)).on("web=n1 db=n1", ReasonLost)
	sc.node("n2", func(n *NodeView) { n.Failed = map[string]int{"web": 1, "db": 1} })
	sc.want("")
	sc.node("n2", func(n *NodeView) {
		n.Failed = map[string]int{"db": 1}
		n.FitFor = map[string]time.Duration{"web": 59 * time.Second}
	})
	sc.want("")
	sc.node("n2", func(n *NodeView) { n.FitFor["web"] = time.Minute })
	sc.want("web=n2:apart")
}

// TestApartIsSymmetric checks that it makes no difference whether one or both groups declare apart.
func TestApartIsSymmetric(t *testing.T) {
	one := web
	two := db
	three := group("mail", "10.0.0.3/24")
	one.Apart = []string{"db", "mail"}
	two.Apart = []string{"web"}
	sc := newScene(t, 2, doc(two, three, one)).on("db=n1 mail=n2", ReasonFirstOwner)
	sc.node("n1", func(n *NodeView) { n.Unfit = map[string]bool{"mail": true} })
	sc.node("n2", func(n *NodeView) { n.Unfit = map[string]bool{"db": true} })
	sc.want("web=n1:first")
}

// TestTogetherByPriority checks that a unit's score on a node is the lowest score of its groups.
func TestTogetherByPriority(t *testing.T) {
	one := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 200, "n2": 150, "n3": 110}, Preempt{Yes: true})
	two := preferring("db", "10.0.0.2/24", map[string]uint8{"n1": 10, "n2": 120}, Preempt{Yes: true})
	one.Together = []string{"db"}
	sc := newScene(t, 3, doc(one, two)).on("web=n3 db=n3", ReasonLost)
	sc.want("web=n2:preempt db=n2:preempt")
	sc.adjust("n2", "db", -30)
	sc.want("web=n3:check-failed db=n3:check-failed")
	sc.on("web=n1", ReasonLost)
	sc.adjust("n2", "db", 0)
	sc.want("web=n2:preempt db=n2:together")
	sc.adjust("n2", "db", -30)
	sc.want("web=n3:check-failed db=n3:check-failed")
	// While a group is split from its set, it does not move merely to improve its score.
	sc.failing("web", "n3")
	sc.failing("db", "n1", "n2")
	sc.want("web=n1:check-failed")
	sc.adjust("n1", "web", -150)
	sc.want("")
}

// TestPending checks that only mandatory moves are planned while earlier assignments are
// uncommitted.
func TestPending(t *testing.T) {
	one := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 150}, Preempt{Yes: true})
	sc := newScene(t, 2, doc(one, db)).on("web=n2 db=n2", ReasonLost)
	sc.v.Pending = true
	sc.want("")
	sc.node("n2", func(n *NodeView) { n.Unfit = map[string]bool{"db": true} })
	sc.want("db=n1:owner-unfit")
	sc.v.Pending = false
	sc.want("web=n1:preempt")
}

func BenchmarkPlace(b *testing.B) {
	for _, placement := range []Placement{PlacementLeader, PlacementPriority, PlacementSpread} {
		b.Run(placement.String(), func(b *testing.B) {
			s := &State{
				Cluster:     ClusterID{9},
				Nodes:       map[InstanceID]Node{},
				Assignments: map[string]Assignment{},
				Document:    doc(spread(1000, Preempt{Yes: true})...),
			}
			v := PlacementView{Leader: InstanceID{1}, Nodes: map[InstanceID]NodeView{}}
			for i := range 7 {
				n := node(InstanceID{byte(i + 1)}, fmt.Sprintf("n%d", i+1), Member)
				s.Nodes[n.ID] = n
				v.Nodes[n.ID] = NodeView{Alive: true}
			}
			for i := range s.Document.Groups {
				g := &s.Document.Groups[i]
				g.Placement = placement
				s.Assignments[g.Name] = Assignment{
					Owner:  InstanceID{byte(1 + i%7)},
					Epoch:  uint64(i + 1),
					Reason: ReasonLost,
				}
			}
			b.Run("healthy", func(b *testing.B) {
				for b.Loop() {
					Place(s, v)
				}
			})
			b.Run("one-lost", func(b *testing.B) {
				v.Nodes[InstanceID{7}] = NodeView{}
				for b.Loop() {
					Place(s, v)
				}
			})
			b.Run("all-on-one", func(b *testing.B) {
				v.Nodes[InstanceID{7}] = NodeView{Alive: true}
				for name, a := range s.Assignments {
					a.Owner = InstanceID{2}
					s.Assignments[name] = a
				}
				for b.Loop() {
					Place(s, v)
				}
			})
		})
	}
}

// TestTogetherAfterServiceFailure checks that only a service that is still down keeps a served group from
// following it.
func TestTogetherAfterServiceFailure(t *testing.T) {
	partner := db
	partner.Together = []string{"web"}
	newFailedOnN1 := func() *scene {
		sc := newScene(t, 2, doc(web, partner)).on("web=n1 db=n2", ReasonFirstOwner)
		sc.do(Command{Raise: &Raise{Level: Level}})
		sc.on("web=n2", ReasonStartFailed)
		sc.node("n1", func(n *NodeView) { put(&n.Unproven, "web", true) })
		return sc
	}

	sc := newFailedOnN1()
	sc.do(Command{Report: &Report{Opened: []TakeoverTiming{{Group: "web", Epoch: sc.s.Assignments["web"].Epoch}}}})
	sc.failing("db", "n2")
	sc.want("web=n1:together db=n1:check-failed")

	sc = newFailedOnN1()
	sc.failing("web", "n2")
	sc.want("web=n1:check-failed")
}

// A recovery that concerns one group delays all groups that are together, unless a weight has lowered
// the owner since.
func TestTogetherAwaitRecovery(t *testing.T) {
	back := Preempt{Yes: true, Delay: time.Minute}
	web := preferring("web", "10.0.0.1/24", map[string]uint8{"n1": 110}, back)
	db := preferring("db", "10.0.0.2/24", map[string]uint8{"n1": 110}, back)
	web.Together = []string{"db"}
	web.TrackInterfaces = []TrackedInterface{{Interface: "eth1", Weight: -5}}
	db.TrackInterfaces = []TrackedInterface{{Interface: "eth2", Weight: -20}}
	sc := newScene(t, 2, doc(web, db)).on("web=n2 db=n2", ReasonCheck)
	sc.node("n1", func(n *NodeView) { n.FitFor = map[string]time.Duration{"web": time.Minute, "db": 10 * time.Second} })
	sc.want("")
	sc.adjust("n2", "web", -5)
	sc.node("n2", func(n *NodeView) { n.LoweredFor = map[string]time.Duration{"web": 11 * time.Second} })
	sc.want("")
	sc.node("n2", func(n *NodeView) { n.LoweredFor["web"] = 9 * time.Second })
	sc.want("web=n1:check-failed db=n1:check-failed")
}
