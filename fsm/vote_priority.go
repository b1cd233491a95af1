package fsm

import "fmt"

// A VotePriority determines which members get the votes of a cluster. It has no effect on which
// node owns a group.
type VotePriority string

const (
	// VoteNormal is the default: the node gets a vote if one is free.
	VoteNormal VotePriority = ""
	// VoteHigh marks a node that gets a vote before the others, and takes one of theirs if none is
	// free.
	VoteHigh VotePriority = "high"
	// VoteLow marks a node that may be shut down soon. It votes only if the cluster would otherwise
	// have fewer than three voters. It also gives up its vote if the voters of a higher priority
	// are no majority, provided that a member of such a priority is ready.
	VoteLow VotePriority = "low"
	// VoteNone marks a node that is about to leave. It gives up its vote however few voters remain,
	// provided that a member of another priority is ready, and gets no new one.
	VoteNone VotePriority = "none"
)

// SetVotePriority is the command that sets the VotePriority of a member. The leader then changes
// the voters, one at a time. SetVotePriority is idempotent.
type SetVotePriority struct {
	Node     InstanceID
	Priority VotePriority
}

func (s *State) applyVotePriority(c SetVotePriority) error {
	if _, ok := s.Nodes[c.Node]; !ok {
		return fmt.Errorf("set the vote priority of node %s: %w", c.Node.Short(), ErrUnknown)
	}
	s.VotePriorities = withoutKey(s.VotePriorities, c.Node)
	if c.Priority != VoteNormal {
		s.VotePriorities = cloneMap(s.VotePriorities)
		s.VotePriorities[c.Node] = c.Priority
	}
	return nil
}
