package election

import (
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// MaxNodes is the largest number of nodes in a cluster. Every datagram of a renewal says whom its sender hears, so that must fit
// into one.
const MaxNodes = 128

// maxOthers is the largest number of nodes that Others names. Half of all nodes are enough.
const maxOthers = MaxNodes / 2

// Others says which nodes the sender hears besides those that Renewal.Hears names. It lists either the nodes that are heard or those
// that are not, whichever are fewer.
type Others struct {
	Say   Saying
	Nodes []uint32 // the first four bytes of each node's id
}

// A Saying is what Others says of the nodes that it lists. Zero: the sender says nothing of other nodes.
type Saying uint8

const (
	_           Saying = iota
	HearsAllBut        // it hears all other nodes, but not these
	HearsOnly          // it hears these, and no other nodes
)

func (s Saying) isKnown() bool { return s == HearsAllBut || s == HearsOnly }

// hears reports whether the sender says that it hears the node.
func (o Others) receivesFrom(id fsm.InstanceID) bool {
	return o.Say != 0 && slices.Contains(o.Nodes, idPrefix(id)) == (o.Say == HearsOnly)
}

func idPrefix(id fsm.InstanceID) uint32 { return binary.BigEndian.Uint32(id[:]) }

// Tells returns what this node says from level 4 on about whom it hears: when it last heard each voter, and whether it hears each
// of the other nodes. Before level 4 every node is named with a time, and with more than 33 nodes that does not fit.
func (h *Hearing) Tells(now Instant, voters VoterSet, nodes []fsm.Node) (hears []Hearsay, others Others) {
	var reachable, unreachable []uint32
	for _, id := range voters.Voters {
		if at, ok := h.lastRenewal[id]; ok {
			hears = append(hears, Hearsay{Node: id, Ago: now.Sub(at)})
		} else if id != h.self {
			unreachable = append(unreachable, idPrefix(id)) // a voter that this process has never heard has no time
		}
	}
	for _, n := range nodes {
		switch {
		case n.ID == h.self || voters.Has(n.ID):
		case h.Silent(now, n.ID):
			unreachable = append(unreachable, idPrefix(n.ID))
		default:
			reachable = append(reachable, idPrefix(n.ID))
		}
	}
	if len(unreachable) <= len(reachable) {
		return hears, Others{HearsAllBut, unreachable}
	}
	return hears, Others{HearsOnly, reachable}
}

// ReportedOthers notes what the same renewal says of other nodes. It follows Reported.
func (h *Hearing) ReportedOthers(from fsm.InstanceID, o Others) {
	r := h.reports[from]
	r.others = o
	h.reports[from] = r
}

// HeardByVoters reports whether a majority of the voters hears the node, as far as this node knows.
func (h *Hearing) HeardByVoters(now Instant, id fsm.InstanceID, voters VoterSet) bool {
	return h.isReachable(now, id, voters, h.LeaseOf(id))
}
