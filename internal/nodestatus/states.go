package nodestatus

import (
	"time"

	"github.com/quorate/quorate/election"
)

// A GroupState is the state of a group on one node.
type GroupState string

const (
	GroupActive  GroupState = "active"  // the node serves the group
	GroupBackup  GroupState = "backup"  // the group is not assigned to, or needed on, this node
	GroupWaiting GroupState = "waiting" // the node is the owner but waits for a lease or a hook
	GroupYielded GroupState = "yielded" // the node is the owner but an external router outranks it
	GroupUnowned GroupState = "unowned" // the group has no owner
	GroupFault   GroupState = "fault"   // the node is the owner but cannot hold the group
)

// Reasons for not holding a group that are used in more than one place. DescribeReason explains all
// reasons.
const (
	ReasonDeleted          = "group-deleted"
	ReasonNoRouter         = "no-virtual-router"
	ReasonOutranked        = "outranked"
	ReasonServiceRestarted = "service-restarted"
)

// A NodePhase is the lifecycle phase of a node in its cluster. FormationPhase returns the phases of
// a node that has no cluster yet.
type NodePhase string

const (
	NodeRunning    NodePhase = "running"
	NodeStopping   NodePhase = "stopping"
	NodeRemoved    NodePhase = "removed"    // removed from the cluster
	NodeSuperseded NodePhase = "superseded" // another cluster with the same name has taken over
)

// FormationPhase returns the phase of a node that is forming or joining a cluster.
func FormationPhase(s election.FormationStep) NodePhase { return NodePhase(s.String()) }

// A LinkState is the outcome of the last connection to another node. If either side rejected the
// other, the value is a peerlink.Reason.
type LinkState string

const (
	LinkOK      LinkState = "well"
	LinkClosed  LinkState = "closed" // no process listens on the port
	LinkNoReply LinkState = "silent" // the host did not reply
	// The host accepted the connection but the daemon did not reply.
	LinkHung LinkState = "hangs"
)

// The values of the election and fence configuration keys. A fence applies only to a node in a
// cluster.
const (
	ElectionRaft  = "raft"
	ElectionVRRP  = "vrrp"
	FenceBPF      = "bpf"
	FenceLifetime = "lifetime"
)

// IsServed reports whether any node serves the group.
func (v *VIPStatus) IsServed() bool { return v.Open || v.State == GroupActive }

// IsUnknown reports whether the reporting node cannot tell if a group is served. Without a quorum,
// the other nodes may have moved the group and may serve it, whichever owner this node last knew.
func (s *Status) IsUnknown(v *VIPStatus) bool {
	isolated := !s.Quorum && s.Election != ElectionVRRP
	return !v.IsServed() && (v.PresumedOpen || isolated)
}

// IsDown reports whether the reporting node knows that a group is not served.
func (s *Status) IsDown(v *VIPStatus) bool { return !v.IsServed() && !s.IsUnknown(v) }

// SetOutageStarts converts each group's DownFor to DownSince. takenAt is when the status was taken.
func (s *Status) SetOutageStarts(takenAt time.Time) {
	for i := range s.VIPs {
		if v := &s.VIPs[i]; v.DownFor > 0 {
			v.DownSince = takenAt.Add(-v.DownFor)
		}
	}
}

// AllVoters returns a new slice of the nodes that count towards the size of a majority: the members
// that vote, and the outgoing voters.
func (s *Status) AllVoters() (voters []MemberStatus) {
	for _, m := range s.Members {
		if m.Voter {
			voters = append(voters, m)
		}
	}
	return append(voters, s.OutgoingVoters...)
}

// VoterCounts returns the number of members that vote, and the number of reachable ones.
func (s *Status) VoterCounts() (total, reachable int) {
	for _, m := range s.Members {
		if m.Voter {
			total++
			if m.Alive {
				reachable++
			}
		}
	}
	return total, reachable
}
