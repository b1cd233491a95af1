package keepalived

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/lists"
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
	for _, in := range m.all {
		for _, u := range in.tracks {
			for _, o := range m.all {
				if !o.follows(u) && u.name != in.iface && !m.renamed(in, u) {
					t.say(u.s, Changed, "not on node %s, and here on all nodes that can hold %s", o.node.name, m.name)
				}
			}
			switch {
			case u.kind != "track_interface":
				if name := t.check(in.node, u); name != "" && !slices.Contains(g.Checks, name) {
					g.Checks = append(g.Checks, name)
				}
			case u.name == in.iface && (g.Interface == "" || g.Interface == in.iface) || u.name == g.Interface: // it counts anyway
			case m.renamed(in, u):
				t.say(u.s, Lost, deviceNeeded)
			default:
				t.trackDevice(g, u)
			}
		}
	}
	// In keepalived, something without a weight takes the address from a node even if it fails on
	// all nodes. Then no node has the address, and it must be the same here.
	alone := slices.ContainsFunc(g.TrackInterfaces, func(o fsm.Track) bool { return o.Weight == 0 }) ||
		slices.ContainsFunc(t.checks, func(c fsm.Check) bool { return c.Weight == 0 && slices.Contains(g.Checks, c.Name) })
	if alone && !t.plain() {
		g.WhenAllFail = fsm.AllFailRelease
	}
}

// renamed reports whether another node seems to have the same device under another name. It
// assumes so if each of the two nodes tracks a device that the other does not track.
func (m *merged) renamed(in *instance, u use) bool {
	only := func(a, b *instance) bool { // a tracks what b does not
		return slices.ContainsFunc(a.tracks, func(u use) bool { return u.kind == "track_interface" && u.name != a.iface && !b.follows(u) })
	}
	return slices.ContainsFunc(m.all, func(o *instance) bool { return !o.follows(u) && only(o, in) })
}

// follows reports whether the instance tracks the same thing as the use.
func (in *instance) follows(u use) bool {
	return slices.ContainsFunc(in.tracks, func(o use) bool { return o.trackerKey == u.trackerKey })
}

func (t *translation) trackDevice(g *group, u use) {
	before, had := lists.Find(g.TrackInterfaces, func(o fsm.Track) bool { return o.Interface == u.name })
	if !had {
		g.TrackInterfaces = append(g.TrackInterfaces, fsm.Track{Interface: u.name, Weight: u.weight})
	} else if w := before.Weight; w != u.weight {
		t.say(u.s, Decision, "weight %d, and %d for the same device and group elsewhere in the files; choose: %d, as it is written, or the other", u.weight, w, w)
	}
}
