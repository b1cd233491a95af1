package forecast_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
)

// A primary whose role check gets no answer looks like a replica. The outage must show the errors, and
// must not advise a promotion without its conditions, because that would create a second primary.
func TestOutageShowsErrorsOfRoleCheck(t *testing.T) {
	for name, failing := range map[string][]string{
		"only the role check fails":          {"primary"},
		"an ordinary health check fails too": {"primary", "alive"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, 3, 0)
			f.configure(func(d *fsm.Document, g *fsm.Group) {
				alive := fsm.Check{Name: "alive", Process: "db", Interval: time.Second, Timeout: time.Second, Rise: 1, Fall: 1}
				primary := alive
				primary.Name = "primary"
				primary.SelectsRole = true
				d.Checks = []fsm.Check{alive, primary}
				g.Checks = []string{"primary", "alive"}
				g.WhenAllFail = fsm.AllFailRelease
			})
			f.SetCheckResult("alive", true)
			for _, check := range failing {
				f.SetCheckResult(check, false)
			}
			replica := election.GroupState{
				Unfit: election.UnfitRoleCheckFailed, Since: time.Minute, Checks: election.CheckReport{OtherRole: true},
			}
			f.report("n2", replica)
			f.report("n3", replica)
			f.RunAndCommit(10 * time.Second)
			// n2 sends the same notes as this node, and n3 sends none, like an earlier release.
			notes := diagnose.FindingsToReport(f.status())
			if len(failing) > 1 {
				replica.Unfit = election.UnfitCheckFailed
				f.report("n2", replica)
				f.RunAndCommit(time.Second)
			}
			f.reported["n2"] = notes

			all := diagnose.Findings(f.status())
			const excluded = " is excluded until its role check for the group is known to pass"
			for _, want := range []string{
				"n1" + excluded + ": check primary: test reason",
				"n2" + excluded + ": check primary: test reason",
				"n3" + excluded,
			} {
				if got := all[0]; got.Severity != finding.Outage || !strings.Contains(got.Message, want) {
					t.Errorf("the first finding = %s: %q, want an outage with %q", got.Severity, got.Message, want)
				}
			}
			for _, got := range all {
				if strings.Contains(got.Advice, "promote") && !strings.Contains(got.Advice, "only if no node is the primary") {
					t.Errorf("the advice for %q = %q, want a promotion only with its conditions", got.Message, got.Advice)
				}
			}
		})
	}
}
