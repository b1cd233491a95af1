package fsm

import "testing"

// backOff makes the nodes report that they are only backing off for the group "web".
func (sc *scene) backOff(names ...string) {
	for _, name := range names {
		sc.node(name, func(n *NodeView) {
			put(&n.Failing, "web", true)
			put(&n.BackingOff, "web", true)
		})
	}
}

// failAttempt makes the owner of the group "web" report that its service has failed. If serving is
// false, the owner did not bring up the VIPs. The returned function must be called once the group
// has left the node.
func (sc *scene) failAttempt(name string, serving bool) (left func()) {
	sc.node(name, func(n *NodeView) {
		put(&n.BackingOff, "web", false)
		put(&n.StartFailed, "web", !serving)
	})
	return func() {
		sc.node(name, func(n *NodeView) { put(&n.StartFailed, "web", false) })
		sc.backOff(name)
	}
}

// backoffScene returns a cluster in which n1 serves the group "web", a health check fails on n2,
// and n3 and n4 are backing off.
func backoffScene(t *testing.T, policy AllFailPolicy) *scene {
	g := group("web", "10.0.0.1/24")
	g.WhenAllFail = policy
	sc := newScene(t, 4, doc(g)).on("web=n1", ReasonFirstOwner)
	sc.do(Command{Report: &Report{Opened: []TakeoverTiming{{Group: "web", Epoch: sc.s.Assignments["web"].Epoch}}}})
	sc.failing("web", "n2")
	sc.backOff("n3", "n4")
	sc.want("")
	return sc
}

func TestEachNodeGetsOneAttempt(t *testing.T) {
	for _, tt := range []struct {
		name    string
		policy  AllFailPolicy
		serving bool
		last    string // the move after the last attempt
	}{
		{"keep, health check fails", AllFailKeep, true, ""},
		{"keep, start fails", AllFailKeep, false, "web=n2:check-failed"},
		{"release, health check fails", AllFailRelease, true, "web=-:all-fail"},
		{"release, start fails", AllFailRelease, false, "web=-:all-fail"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sc := backoffScene(t, tt.policy)
			sc.alive("n1", false)
			sc.want("web=n3:owner-lost")
			left := sc.failAttempt("n3", tt.serving)
			sc.want("web=n4:check-failed")
			left()
			left = sc.failAttempt("n4", tt.serving)
			sc.want(tt.last)
			if tt.last != "" {
				left()
				sc.want("")
			}
		})
	}
}

// If the start has failed everywhere, the group must stay where it is, although it is down.
func TestFailedStartsComeToRest(t *testing.T) {
	sc := backoffScene(t, AllFailKeep)
	sc.backOff("n1", "n2")
	sc.failAttempt("n1", false)
	sc.want("")
}

// An owner whose start failed serves nothing, so even a node with an earlier failure is better.
func TestFailedStartYieldsToEligibleNode(t *testing.T) {
	sc := backoffScene(t, AllFailKeep)
	sc.failing("web", "n1", "n3", "n4")
	sc.node("n2", func(n *NodeView) { put(&n.Failed, "web", 1) })
	sc.failAttempt("n1", false)
	sc.want("web=n2:check-failed")
}

func TestWhichLossesGiveAttempts(t *testing.T) {
	owner := func(change func(*NodeView)) func(*scene) {
		return func(sc *scene) { sc.node("n1", change) }
	}
	unfit := func(n *NodeView) { put(&n.Unfit, "web", true) }
	for _, tt := range []struct {
		name  string
		fault func(*scene)
		want  string
	}{
		{"stopping", owner(func(n *NodeView) { n.Stopping = true }), "web=n3:shutdown"},
		{"ineligible", owner(unfit), "web=n3:owner-unfit"},
		{"overdue", owner(func(n *NodeView) { put(&n.Overdue, "web", true) }), "web=n3:not-open"},
		{"removed", func(sc *scene) { sc.do(Command{Retire: &Retire{Node: sc.id("n1")}}) }, "web=n3:owner-gone"},
		{"failing", owner(func(n *NodeView) { put(&n.Failing, "web", true) }), "web=-:all-fail"},
		{"without a LAN", owner(func(n *NodeView) { put(&n.NoLAN, "web", true) }), ""},
		{"drained", func(sc *scene) { sc.do(Command{Drain: &Drain{Node: sc.id("n1"), Drained: true}}) }, ""},
		{"ineligible before it served", func(sc *scene) {
			sc.on("web=n2 web=n1", ReasonMove)
			sc.node("n1", unfit)
		}, ""},
		{"lost while a node is healthy", func(sc *scene) {
			sc.failing("web", "n3", "n4")
			sc.alive("n1", false)
		}, "web=n2:owner-lost"},
		{"lost while a node has no LAN", func(sc *scene) {
			sc.failing("web", "n3", "n4")
			sc.node("n2", func(n *NodeView) { put(&n.NoLAN, "web", true) })
			sc.alive("n1", false)
		}, "web=n3:owner-lost"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sc := backoffScene(t, AllFailRelease)
			tt.fault(sc)
			sc.want(tt.want)
		})
	}
}

// An unused attempt must not interrupt the service on a drained owner.
func TestAttemptDoesNotInterruptService(t *testing.T) {
	sc := backoffScene(t, AllFailKeep)
	sc.failing("web", "n3", "n4")
	sc.alive("n1", false)
	sc.want("web=n2:owner-lost")
	sc.do(Command{Drain: &Drain{Node: sc.id("n2"), Drained: true}})
	sc.want("")
}

func TestAttemptFailsOver(t *testing.T) {
	sc := backoffScene(t, AllFailRelease)
	sc.v.Leader = sc.id("n2")
	sc.v.Nodes[sc.id("n1")] = NodeView{}
	if a, _ := findAssign(Place(sc.s, sc.v), "web"); a.Owner != sc.id("n3") {
		t.Errorf("Place() after the loss of n1 assigns web to %q, want n3", displayName(sc.s, a.Owner))
	}
}

// TestAttemptsComeToRest fails every attempt in random clusters, and checks that no node that is
// backing off is assigned a group twice.
func TestAttemptsComeToRest(t *testing.T) {
	for seed := range uint64(randomRuns / 10) {
		gen := newGenerator(seed)
		s := gen.state()
		v := gen.view(s)
		tried := map[Assign]bool{}
		for moves := Place(s, v); len(moves) > 0; moves = Place(s, v) {
			for _, a := range moves {
				previous := v.Nodes[s.Assignments[a.Group].Owner]
				if previous.StartFailed[a.Group] {
					delete(previous.StartFailed, a.Group)
					put(&previous.BackingOff, a.Group, true)
					v.Nodes[s.Assignments[a.Group].Owner] = previous
				}
				s = commit(t, s, v, a)
				next := v.Nodes[a.Owner]
				if !next.BackingOff[a.Group] {
					continue
				}
				attempt := Assign{Group: a.Group, Owner: a.Owner}
				if tried[attempt] {
					t.Fatalf("seed %d: Place() proposes %+v, want no second attempt on that node", seed, a)
				}
				tried[attempt] = true
				delete(next.BackingOff, a.Group)
				put(&next.StartFailed, a.Group, true)
				v.Nodes[a.Owner] = next
			}
		}
	}
}
