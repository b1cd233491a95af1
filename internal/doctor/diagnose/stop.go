package diagnose

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// StopWarning returns a warning if stopping the named node would cost the cluster its quorum, or take a
// served group down or to an unhealthy node, and "" otherwise.
func StopWarning(s nodestatus.Status, node string) string {
	isOwned := func(v *nodestatus.VIPStatus) bool { return v.Owner == node }
	return cmp.Or(quorumWarning(s, node), outageIfStopped(s, isOwned), harmIfStopped(s, isOwned))
}

func quorumWarning(s nodestatus.Status, node string) string {
	members := s.AllVoters()
	i := slices.IndexFunc(members, func(m nodestatus.MemberStatus) bool { return m.Name == node })
	if i < 0 || !members[i].Alive {
		return ""
	}
	if FaultTolerance(withFailed(members, node)) >= 0 {
		return ""
	}
	var missing []string
	for _, m := range members {
		if m.Name != node && (!IsWorkingVoter(m) || m.LacksEntries()) {
			missing = append(missing, m.Name)
		}
	}
	text := fmt.Sprintf("do not stop %s now: the cluster would lose its quorum", node)
	if len(missing) == 0 {
		return text + ", because it has no fault tolerance; run `quorate status` for details"
	}
	return fmt.Sprintf("%s. Unreachable or not ready: %s; wait until `quorate members` shows READY yes",
		text, humanize.JoinTruncated(missing))
}
