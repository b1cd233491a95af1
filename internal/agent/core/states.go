package core

import "github.com/quorate/quorate/election"

// A GroupState is how a group stands on one node.
type GroupState string

const (
	GroupActive  GroupState = "active"  // the node answers for it
	GroupBackup  GroupState = "backup"  // another node has it, or nobody needs it here
	GroupWaiting GroupState = "waiting" // the node is its owner, and has no lease yet
	GroupYielded GroupState = "yielded" // the node is its owner, and a router outside has the better claim
	GroupUnowned GroupState = "unowned" // nobody is its owner
	GroupFault   GroupState = "fault"   // the node is its owner, and cannot hold it
)

// These are reasons why a group is not held that are said at more than one place. internal/util/humanize explains all reasons.
const (
	ReasonDeleted  = "group-deleted"
	ReasonNoRouter = "no-virtual-router"
)

// A NodeState is how a node stands in its cluster. AtStep has the states of a node that has none yet.
type NodePhase string

const (
	NodeRunning    NodePhase = "running"
	NodeStopping   NodePhase = "stopping"
	NodeRemoved    NodePhase = "removed"    // the cluster has removed it
	NodeSuperseded NodePhase = "superseded" // its cluster stands back for another one of the same name
)

// AtStep returns the state of a node that is on its way to a cluster.
func FormationPhase(s election.FormationStep) NodePhase { return NodePhase(s.String()) }

// A LinkState is how the last connection to another node went. If one side refused the other, it is a peerlink.Reason.
type LinkState string

const (
	LinkOK      LinkState = "well"
	LinkClosed  LinkState = "closed" // nobody listens there
	LinkNoReply LinkState = "silent" // there was no answer
	LinkHung    LinkState = "hangs"  // the host took the connection, and its daemon says nothing
)

// These are the two ways to elect an owner, and the fences of a node that has a cluster, as the configuration has them.
const (
	ElectionRaft  = "raft"
	ElectionVRRP  = "vrrp"
	FenceBPF      = "bpf"
	FenceLifetime = "lifetime"
)

// Served reports whether somebody answers for the group.
func (v *VIPStatus) IsServed() bool { return v.Open || v.State == GroupActive }

// Voters returns how many voters the cluster has, and how many of them are heard.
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
