package keepalived

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A trackRef is one entry of a track_* block.
type trackRef struct {
	trackerKey
	weight    int
	hasWeight bool // the entry sets its own weight
	stmt      *statement
}

// msgReverse is the finding for keepalived's reverse option, with which a passing check counts
// against the node.
const msgReverse = "reverse is not supported; use a command check that inverts the exit status"

// readTrackRefs reads the entries of a track_* block.
func (n *node) readTrackRefs(s *statement) []trackRef {
	var out []trackRef
	for _, e := range s.block {
		u := trackRef{
			trackerKey: trackerKey{cmp.Or(definitionKeywords[s.keyword()], s.keyword()), e.keyword()},
			stmt:       e,
		}
		reason := ""
		if u.kind == "track_interface" {
			reason = joinHint(values.CheckTrackedInterface(u.name))
		}
		for line := e.words[1:]; len(line) > 0; {
			switch w := line.next(); {
			case w == "weight" && len(line) > 0:
				u.weight, u.hasWeight = n.parseInt(e, line.next())
				if u.weight < -maxWeight || u.weight > maxWeight {
					n.report(e, Trap, msgWeightRange)
					u.weight = 0
					u.hasWeight = false
				}
			case w == "reverse":
				reason = msgReverse
			case w != "noreverse":
				n.addFinding(e.pos, Lost, w, "keepalived reads only one name per line; move this one to its own line")
			}
		}
		if reason != "" {
			n.report(e, Lost, reason)
			continue
		}
		out = append(out, u)
	}
	return out
}

// addTracking adds to the group the health checks and interfaces that the nodes track for the instance.
func (t *translation) addTracking(m *mergedInstance, g *group) {
	var uses []trackerUse
	ifaceWeights := map[string]int{}
	for _, in := range m.instances {
		for _, u := range in.tracks {
			if u.kind == "track_interface" {
				in.addWeight(u.weight)
				t.addInterfaceRef(g, in, u, ifaceWeights)
				continue
			}
			use, ok := in.resolveTracker(u)
			in.addWeight(use.weight)
			if ok && t.appliesTo(in.node) {
				uses = append(uses, use)
			}
		}
	}
	for _, same := range slicesx.GroupBy(dedupe(uses), func(u trackerUse) trackerKey { return u.trackerKey }) {
		t.addChecks(g, same)
	}
}

// addInterfaceRef handles an entry of track_interface in the instance in. For weights, see trackInterface.
func (t *translation) addInterfaceRef(g *group, in *instance, u trackRef, weights map[string]int) {
	m := g.origin
	switch {
	case u.name == in.iface && g.Interface == "", u.name == g.Interface:
		return // the group's own interface is always tracked
	case m.isRenamedInterface(in, u):
		t.report(u.stmt, Lost, msgNeedsInterface)
		return
	}
	for _, o := range m.instances {
		if !o.isTracking(u) && u.name != in.iface {
			t.report(u.stmt, Decision, "not tracked on node %s, but quorate tracks it on every node that can own %s, "+
				"and a missing interface counts as down; keep this, or remove it from track_interfaces",
				o.node.name, m.name)
		}
	}
	t.trackInterface(g, u, weights)
}

// releaseWhenAllFail is called for a group that tracks something without a weight. In keepalived, such a
// tracker removes the VIPs from a node even if it fails on all nodes, so that no node holds them.
func (t *translation) releaseWhenAllFail(g *group) {
	if !t.isStandalone() {
		g.WhenAllFail = fsm.AllFailRelease
	}
}

// isRenamedInterface reports whether another node appears to track the interface in u under a
// different name. It assumes so if each of the two nodes tracks an interface that the other does
// not.
func (m *mergedInstance) isRenamedInterface(in *instance, u trackRef) bool {
	return slices.ContainsFunc(m.instances, func(o *instance) bool {
		return !o.isTracking(u) && m.tracksExtraInterface(o, in)
	})
}

// tracksExtraInterface reports whether a tracks an interface, other than its own, that b does not
// track.
func (m *mergedInstance) tracksExtraInterface(a, b *instance) bool {
	pair := [2]*instance{a, b}
	extra, cached := m.extraInterfaceCache[pair]
	if cached {
		return extra
	}
	extra = slices.ContainsFunc(a.tracks, func(u trackRef) bool {
		return u.kind == "track_interface" && u.name != a.iface && !b.isTracking(u)
	})
	if m.extraInterfaceCache == nil {
		m.extraInterfaceCache = map[[2]*instance]bool{}
	}
	m.extraInterfaceCache[pair] = extra
	return extra
}

// indexTracks computes in.tracked. It must be called after all entries have been
// added to in.tracks.
func (in *instance) indexTracks() {
	in.tracked = slicesx.Set(slicesx.Map(in.tracks, func(u trackRef) trackerKey { return u.trackerKey }))
}

func (in *instance) addWeight(weight int) {
	in.bonus += max(weight, 0)
	in.penalty += min(weight, 0)
}

func (in *instance) isWeighted() bool { return in.bonus != 0 || in.penalty != 0 }

// isTracking reports whether the instance tracks the interface or tracker that u refers to.
func (in *instance) isTracking(u trackRef) bool { return in.tracked[u.trackerKey] }

// trackInterface adds a tracked interface to the group. The weights map holds the interfaces added
// so far, to detect conflicting weights.
func (t *translation) trackInterface(g *group, u trackRef, weights map[string]int) {
	w, had := weights[u.name]
	if !had {
		weights[u.name] = u.weight
		g.TrackInterfaces = append(g.TrackInterfaces, fsm.TrackedInterface{Interface: u.name, Weight: u.weight})
		if u.weight == 0 {
			t.releaseWhenAllFail(g)
		}
	} else if w != u.weight {
		t.report(u.stmt, Decision, "weight is %d here, but %d for the same interface and group elsewhere; %d is "+
			"imported; change it if you want the other", u.weight, w, w)
	}
}
