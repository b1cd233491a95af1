package fsm

import "testing"

// noLAN makes exactly the named nodes report that they cannot reach the group's LAN.
func (sc *scene) noLAN(group string, names ...string) {
	for id, n := range sc.v.Nodes {
		n.NoLAN = nil
		for _, name := range names {
			if sc.id(name) == id {
				put(&n.NoLAN, group, true)
			}
		}
		sc.v.Nodes[id] = n
	}
}

// TestPlaceByLAN checks that a group leaves a node that cannot reach its LAN for one that can, and
// that such a node is chosen only as a last resort.
func TestPlaceByLAN(t *testing.T) {
	preferred := func() *scene {
		return newScene(t, 3, doc(preferring("web", "10.0.0.10/24", map[string]uint8{"n1": 200}, Preempt{Yes: true})))
	}
	for name, tt := range map[string]struct {
		on    string
		noLAN []string
		more  func(sc *scene)
		want  string
	}{
		"the owner cannot reach the LAN":      {on: "web=n1", noLAN: []string{"n1"}, want: "web=n2:no-lan"},
		"no node can reach the LAN":           {on: "web=n1", noLAN: []string{"n1", "n2", "n3"}},
		"a standby cannot reach the LAN":      {on: "web=n1", noLAN: []string{"n3"}},
		"no preemption by a node without LAN": {on: "web=n2", noLAN: []string{"n1"}},
		"preemption once the LAN is back":     {on: "web=n2", want: "web=n1:preempt"},
		"a drained owner waits for a node with LAN": {
			on:    "web=n1",
			noLAN: []string{"n2", "n3"},
			more:  func(sc *scene) { sc.do(Command{Drain: &Drain{Node: sc.id("n1"), Drained: true}}) },
		},
		"a lost owner is replaced by a node without LAN": {
			on:    "web=n1",
			noLAN: []string{"n2", "n3"},
			more:  func(sc *scene) { sc.alive("n1", false) },
			want:  "web=n2:owner-lost",
		},
		"a stopping owner is replaced by a node without LAN": {
			on:    "web=n1",
			noLAN: []string{"n2", "n3"},
			want:  "web=n2:shutdown",
			more:  func(sc *scene) { sc.node("n1", func(n *NodeView) { n.Stopping = true }) },
		},
		"no LAN is preferred to a failing health check": {
			on:    "web=n1",
			noLAN: []string{"n3"},
			want:  "web=n3:owner-lost",
			more:  func(sc *scene) { sc.alive("n1", false); sc.failing("web", "n2") },
		},
		"a new group, and no node in the LAN": {noLAN: []string{"n1", "n2", "n3"}, want: "web=n1:first"},
	} {
		t.Run(name, func(t *testing.T) {
			sc := preferred()
			sc.t = t
			sc.on(tt.on, ReasonFirstOwner)
			sc.noLAN("web", tt.noLAN...)
			if tt.more != nil {
				tt.more(sc)
			}
			sc.want(tt.want)
		})
	}
}

// TestAllFailReleaseIgnoresLAN checks that an unreachable LAN alone never releases a group, and
// that a node that passes its health checks is preferred to no owner.
func TestAllFailReleaseIgnoresLAN(t *testing.T) {
	g := group("web", "10.0.0.10/24")
	g.WhenAllFail = AllFailRelease
	sc := newScene(t, 2, doc(g)).on("web=n1", ReasonFirstOwner)
	sc.noLAN("web", "n1", "n2")
	sc.want("")
	sc.failing("web", "n1")
	sc.want("web=n2:check-failed")
	sc.failing("web", "n1", "n2")
	sc.want("web=-:all-fail")
}
