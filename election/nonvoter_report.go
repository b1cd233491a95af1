package election

import (
	"encoding/binary"
	"slices"

	"github.com/quorate/quorate/fsm"
)

// MaxNodes is the maximum number of nodes in a cluster. Every datagram of a renewal carries the
// sender's reachability report, so the report must fit into one datagram.
const MaxNodes = 128

// maxOthers is the maximum length of Others.Nodes. That field lists the reachable or the
// unreachable nodes, whichever are fewer, so it never has more than half of all nodes.
const maxOthers = MaxNodes / 2

// NonvoterReport reports which nodes the sender of a renewal can receive from, for the nodes that
// Renewal.Hears does not cover. It lists either the reachable or the unreachable nodes, whichever
// are fewer.
type NonvoterReport struct {
	Say   ReachabilityMode
	Nodes []uint32 // the first four bytes of each node's instance ID
}

// A ReachabilityMode specifies whether Others.Nodes lists the nodes that the sender can reach or those that
// it cannot. Zero means that the sender reports nothing about other nodes.
type ReachabilityMode uint8

const (
	_                     ReachabilityMode = iota
	ReachableExceptListed                  // all other nodes are reachable, except the listed ones
	ReachableOnlyListed                    // only the listed nodes are reachable
)

func (s ReachabilityMode) isKnown() bool {
	return s == ReachableExceptListed || s == ReachableOnlyListed
}

// receivesFrom reports whether the sender reports node id as reachable.
func (o NonvoterReport) receivesFrom(id fsm.InstanceID) bool {
	return o.Say != 0 && slices.Contains(o.Nodes, idPrefix(id)) == (o.Say == ReachableOnlyListed)
}

func idPrefix(id fsm.InstanceID) uint32 { return binary.BigEndian.Uint32(id[:]) }

// Report returns this node's reachability report for format version 4 and later: the age of the last
// renewal from each voter, and whether each other node is reachable. Earlier format versions list
// an age for every node (see Hears), which does not fit for more than 33 nodes.
func (h *FailureDetector) Report(
	now Instant, voters VoterSet, nodes []fsm.Node,
) (hears []PeerContact, others NonvoterReport) {
	var reachable, unreachable []uint32
	for _, id := range voters.Voters {
		if at, ok := h.lastRenewal[id]; ok {
			hears = append(hears, PeerContact{Node: id, Ago: now.Sub(at)})
		} else if id != h.self {
			// No renewal has ever arrived from this voter, so list it as unreachable instead of
			// reporting the age of its last renewal.
			unreachable = append(unreachable, idPrefix(id))
		}
	}
	for _, n := range nodes {
		switch {
		case n.ID == h.self || voters.Has(n.ID):
		case h.Unreachable(now, n.ID):
			unreachable = append(unreachable, idPrefix(n.ID))
		default:
			reachable = append(reachable, idPrefix(n.ID))
		}
	}
	if len(unreachable) <= len(reachable) {
		return hears, NonvoterReport{ReachableExceptListed, unreachable}
	}
	return hears, NonvoterReport{ReachableOnlyListed, reachable}
}

// RecordNonvoterReport records the Others field of a node's renewal, which says which nodes it receives
// from apart from those in Renewal.Hears. Call it after RecordReport.
func (h *FailureDetector) RecordNonvoterReport(from fsm.InstanceID, o NonvoterReport) {
	r := h.reports[from]
	r.others = o
	h.reports[from] = r
}

// ReachableByMajority reports whether, as far as this node knows, a majority of the voters receives from
// node id and that node does not report being isolated.
func (h *FailureDetector) ReachableByMajority(now Instant, id fsm.InstanceID, voters VoterSet) bool {
	return h.isReachable(now, id, voters, h.SilenceTimeout(id))
}
