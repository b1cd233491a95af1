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

// addTracking adds to the group every health check and interface that at least one node tracks for
// the instance.
func (t *translation) addTracking(m *mergedInstance, g *group) {
	checks := map[string]bool{}
	ifaceWeights := map[string]int{}
	hasUnweighted := false
	for _, in := range m.instances {
		for _, u := range in.tracks {
			for _, o := range m.instances {
				if !o.isTracking(u) && u.name != in.iface && !m.isRenamedInterface(in, u) {
					t.report(u.stmt, Changed,
						"not tracked on node %s, but quorate tracks it on every node that can own %s",
						o.node.name, m.name)
				}
			}
			switch {
			case u.kind != "track_interface":
				if c := t.resolveCheck(in.node, u); c.Name != "" && !checks[c.Name] {
					checks[c.Name] = true
					g.Checks = append(g.Checks, c.Name)
					hasUnweighted = hasUnweighted || c.Weight == 0
				}
			case u.name == in.iface && g.Interface == "", u.name == g.Interface:
				// The group's own interface is always tracked.
			case m.isRenamedInterface(in, u):
				t.report(u.stmt, Lost, msgNeedsInterface)
			default:
				t.trackInterface(g, u, ifaceWeights)
			}
		}
	}
	// In keepalived, a failing tracker without a weight removes the VIPs from a node even if it
	// fails on all nodes, so that no node holds them. Preserve that behavior.
	hasUnweighted = hasUnweighted ||
		slices.ContainsFunc(g.TrackInterfaces, func(o fsm.TrackedInterface) bool { return o.Weight == 0 })
	if hasUnweighted && !t.isStandalone() {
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

// indexTracks computes in.tracked and in.weighted. It must be called after all entries have been
// added to in.tracks.
func (in *instance) indexTracks() {
	in.tracked = slicesx.Set(slicesx.Map(in.tracks, func(u trackRef) trackerKey { return u.trackerKey }))
	in.weighted = slices.ContainsFunc(in.tracks, func(u trackRef) bool { return u.hasWeight && u.weight != 0 })
}

// isTracking reports whether the instance tracks the interface or tracker that u refers to.
func (in *instance) isTracking(u trackRef) bool { return in.tracked[u.trackerKey] }

// trackInterface adds a tracked interface to the group. The weights map holds the interfaces added
// so far, to detect conflicting weights.
func (t *translation) trackInterface(g *group, u trackRef, weights map[string]int) {
	w, had := weights[u.name]
	if !had {
		weights[u.name] = u.weight
		g.TrackInterfaces = append(g.TrackInterfaces, fsm.TrackedInterface{Interface: u.name, Weight: u.weight})
	} else if w != u.weight {
		t.report(u.stmt, Decision, "weight is %d here, but %d for the same interface and group elsewhere; %d is "+
			"imported; change it if you want the other", u.weight, w, w)
	}
}
