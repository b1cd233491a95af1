package diagnose

import (
	"fmt"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/paths/pathstate"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// pathFaults describes the states in which a path cannot be relied on.
var pathFaults = []struct {
	state pathstate.State
	text  string
}{
	{pathstate.Down, "is down"},
	{pathstate.NoTCP, "passes UDP but not TCP"},
	{pathstate.Unstable, "has failed within the last " + pathstate.UnstableFor.String()},
}

// pathFindings warns if this node has a second address, but only one network leads to a running node.
// A witness needs no second address, because it is often at another site.
func pathFindings(s nodestatus.Status) (out findingList) {
	if s.SecondAddress == "" {
		return nil
	}
	var without, faults []string
	var failed []nodePair
	affected := map[nodestatus.PathStatus][]string{} // the keys have no address
	for _, m := range s.Members {
		if !m.Alive || m.Instance == s.Instance {
			continue
		}
		if len(m.Paths) == 0 && !isWitness(m) {
			without = append(without, m.Name)
		}
		for _, p := range m.Paths {
			p.Address = ""
			affected[p] = append(affected[p], m.Name)
		}
	}
	for _, path := range pathstate.Both {
		for _, fault := range pathFaults {
			if names := affected[nodestatus.PathStatus{Network: path.String(), State: fault.state}]; len(names) > 0 {
				faults = append(faults, fmt.Sprintf("the %s network to %s %s", path, humanize.JoinTruncated(names), fault.text))
				failed = append(failed, slicesx.Map(names, func(to string) nodePair { return nodePair{s.Node, to} })...)
			}
		}
	}
	if len(faults) > 0 {
		out.add(finding.SinglePath, finding.Warning, catalog[finding.SinglePath].advice,
			"only one path works: %s", humanize.Join(faults))
		out[0].scope.paths = failed
	}
	if len(without) > 0 {
		f := newFinding(finding.SinglePath, finding.Warning,
			"no second address is known for "+humanize.JoinTruncated(without),
			"set second_network there and restart the daemon, after upgrading it if necessary")
		out = append(out, f.withCode(codePeerWithoutSecondAddress))
	}
	return out
}
