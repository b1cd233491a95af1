package diagnose

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// lanLossFindings warns about this node's interfaces that lose packets on a LAN of the VIPs. A node
// has one such finding at most, because one bad cable can affect hundreds of VLANs.
func lanLossFindings(s nodestatus.Status) (out findingList) {
	var lossy []string
	var paths []nodePair
	for _, l := range s.LANLoss {
		for _, peer := range l.Peers {
			if path := (nodePair{s.Node, peer}); !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
		direction := "to and from"
		switch {
		case l.LossIn == 0:
			direction = "to"
		case l.LossOut == 0:
			direction = "from"
		}
		lossy = append(lossy, fmt.Sprintf("%s (%.0f%% %s %s)",
			l.Interface, 100*max(l.LossOut, l.LossIn), direction, humanize.JoinTruncated(l.Peers)))
	}
	if len(lossy) > 0 {
		out.addAbout(s.Node, finding.LANLoss, finding.Warning, catalog[finding.LANLoss].advice,
			"node %s has packet loss on the VIPs' LAN: %s", s.Node, humanize.JoinTruncated(lossy))
		out[0].scope.paths = paths
	}
	return out
}

// noHellosFindings warns if this node would keep its groups after losing their LAN, because it would
// renew its lease over the other network.
func noHellosFindings(s nodestatus.Status) (out findingList) {
	if s.SecondNetwork != "" && len(s.NoHellos) > 0 {
		out.addAbout(s.Node, finding.NoHellos, finding.Warning, catalog[finding.NoHellos].advice,
			"node %s would keep its VIPs if it lost their LAN: hello frames do not pass on %s",
			s.Node, humanize.JoinTruncated(s.NoHellos))
	}
	return out
}
