package diagnose

import (
	"fmt"
	"time"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
)

// flappingFindings reports a group that fails over repeatedly. Between two failovers, such a group can
// look healthy on every node.
func flappingFindings(v *nodestatus.VIPStatus) (out findingList) {
	f := v.Flapping
	if f == nil {
		return nil
	}
	advice := fmt.Sprintf("remove the cause that recurs in `quorate events --group %s`; %s on %s has the details. "+
		"If each node fails only while it holds the VIP, the clients may overload the service",
		v.Name, initsys.Daemon.Log(), f.From)
	period := max(time.Second, humanize.FromMillis(f.PeriodMS).Round(time.Second))
	out.add(finding.Flapping, finding.Warning, advice,
		"the VIP is flapping: %d failovers in %s, the last because %s", f.Failovers, period, f.Cause)
	return out
}
