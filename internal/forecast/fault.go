package forecast

import (
	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/eligibility"
)

// An unhealthy successor may still serve the clients. This file picks out the faults with which it is known
// not to. Only those may block maintenance, because a doubt can last for as long as the cluster runs. A host
// setting is such a doubt: a standby can only predict what the kernel does once it has the VIP and its routes.

// knownFault returns the value of nodestatus.Outcome.KnownFault for the group g.
func (s *scenario) knownFault(g *fsm.Group, successors []int) string {
	for _, i := range successors {
		m := s.members[i]
		for _, obstacle := range s.in.Verdict(m.node, g) {
			if preventsService(obstacle, m) {
				return obstacle.String()
			}
		}
	}
	return ""
}

// preventsService reports whether the obstacle is known to keep m from serving clients now. A node without
// an address of its own may reach them on the LAN, and a backoff only recalls an earlier failure.
func preventsService(o eligibility.Obstacle, m member) bool {
	switch o.Unfit {
	case 0: // the decision has taken the obstacle into account
		return false
	case election.UnfitCheckFailed:
		return true
	case election.UnfitNoLAN: // also reported for lack of proof, and for minutes after a repair
		return m.HasLostLAN || o.Group.UsesBGP()
	}
	return o.Effect == eligibility.Excluded
}
