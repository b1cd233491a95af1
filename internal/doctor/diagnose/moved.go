package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// movedClusterTopic is the manual's procedure for a cluster whose hosts have new addresses.
const movedClusterTopic = "nodes.md#move-a-cluster-to-new-ip-addresses"

// addressesChangedFinding reports that the cluster has no leader because of s.MovedVoters. It
// explains the loss of quorum, and why those voters are unreachable.
func addressesChangedFinding(s nodestatus.Status) Finding {
	moves := slicesx.Map(s.MovedVoters, func(v nodestatus.MovedVoter) string {
		return fmt.Sprintf("%s at %s (now %s)", v.Name, v.OldAddress, v.Address)
	})
	f := newFinding(finding.AddressesChanged, finding.Outage,
		"no quorum: nodes have new addresses, and the cluster still expects "+humanize.Join(moves),
		"if the hosts have moved, resume the cluster with `quorate recover` as described in docs/"+movedClusterTopic+
			"; if they are copies of hosts that still run, stop quorate on the copies")
	f.scope.peers = slicesx.Map(s.MovedVoters, func(v nodestatus.MovedVoter) string { return v.Name })
	return f
}
