package keepalived

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A use is one line of a track_ block.
type use struct {
	trackerKey
	weight  int
	written bool // whether the line has a weight
	s       *statement
}

// reverseText is what the report says about a check that counts against a node when it passes.
const reverseText = "reverse: here a check that passes never counts against its node; choose: a command: that ends the other way round"

// readUses reads a track_ block.
func (n *node) readUses(s *statement) []use {
	var out []use
	for _, e := range s.block {
		u := use{trackerKey: trackerKey{cmp.Or(definedBy[s.keyword()], s.keyword()), e.keyword()}, s: e}
		why := ""
		if u.kind == "track_interface" {
			why = reason(values.Tracked(u.name))
		}
		for line := e.words[1:]; len(line) > 0; {
			switch w := line.next(); {
			case w == "weight" && len(line) > 0:
				u.weight, u.written = n.whole(e, line.next())
				if u.weight < -maxWeight || u.weight > maxWeight {
					n.say(e, Trap, weightText)
					u.weight, u.written = 0, false
				}
			case w == "reverse":
				why = reverseText
			case w != "noreverse":
				n.add(e.at, Lost, w, "keepalived reads one name from a line, and this is more; write it on its own")
			}
		}
		if why != "" {
			n.say(e, Lost, why)
			continue
		}
		out = append(out, u)
	}
	return out
}

// track gives the group everything that at least one node tracks for it.
func (t *translation) track(m *merged, g *group) {
	checks, deviceWeights := map[string]bool{}, map[string]int{}
	alone := false // whether the group tracks something without a weight
	for _, in := range m.all {
		for _, u := range in.tracks {
			for _, o := range m.all {
				if !o.follows(u) && u.name != in.iface && !m.renamed(in, u) {
					t.say(u.s, Changed, "not on node %s, and here on all nodes that can hold %s", o.node.name, m.name)
				}
			}
			switch {
			case u.kind != "track_interface":
				if c := t.check(in.node, u); c.Name != "" && !checks[c.Name] {
					checks[c.Name] = true
					g.Checks = append(g.Checks, c.Name)
					alone = alone || c.Weight == 0
				}
			case u.name == in.iface && (g.Interface == "" || g.Interface == in.iface) || u.name == g.Interface: // it counts anyway
			case m.renamed(in, u):
				t.say(u.s, Lost, deviceNeeded)
			default:
				t.trackDevice(g, u, deviceWeights)
			}
		}
	}
	// In keepalived, something without a weight takes the address from a node even if it fails on
	// all nodes. Then no node has the address, and it must be the same here.
	alone = alone || slices.ContainsFunc(g.TrackInterfaces, func(o fsm.Track) bool { return o.Weight == 0 })
	if alone && !t.plain() {
		g.WhenAllFail = fsm.AllFailRelease
	}
}

// renamed reports whether another node seems to have the same device under another name. It
// assumes so if each of the two nodes tracks a device that the other does not track.
func (m *merged) renamed(in *instance, u use) bool {
	return slices.ContainsFunc(m.all, func(o *instance) bool { return !o.follows(u) && m.tracksExtraDevice(o, in) })
}

// tracksExtraDevice reports whether a tracks a device, other than its own, that b does not track.
func (m *merged) tracksExtraDevice(a, b *instance) bool {
	pair := [2]*instance{a, b}
	extra, cached := m.extraDevice[pair]
	if cached {
		return extra
	}
	extra = slices.ContainsFunc(a.tracks, func(u use) bool { return u.kind == "track_interface" && u.name != a.iface && !b.follows(u) })
	if m.extraDevice == nil {
		m.extraDevice = map[[2]*instance]bool{}
	}
	m.extraDevice[pair] = extra
	return extra
}

// indexTracks sets the fields that are derived from tracks, which must be complete.
func (in *instance) indexTracks() {
	in.tracked = slicesx.Set(slicesx.Map(in.tracks, func(u use) trackerKey { return u.trackerKey }))
	in.weighted = slices.ContainsFunc(in.tracks, func(u use) bool { return u.written && u.weight != 0 })
}

// follows reports whether the instance tracks the same thing as the use.
func (in *instance) follows(u use) bool { return in.tracked[u.trackerKey] }

// trackDevice adds a tracked device to the group. weights has the devices that were added before.
func (t *translation) trackDevice(g *group, u use, weights map[string]int) {
	w, had := weights[u.name]
	if !had {
		weights[u.name] = u.weight
		g.TrackInterfaces = append(g.TrackInterfaces, fsm.Track{Interface: u.name, Weight: u.weight})
	} else if w != u.weight {
		t.say(u.s, Decision, "weight %d, and %d for the same device and group elsewhere in the files; choose: %d, as it is written, or the other", u.weight, w, w)
	}
}
