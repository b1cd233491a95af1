package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/staletext"
	"github.com/quorate/quorate/internal/cli/statustext"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/internal/util/termui"
)

// A statusReport is the JSON output of `quorate status`.
type statusReport struct {
	// ok, warning (all VIPs are up, but something needs attention), outage (a VIP is down) or
	// unsafe (two hosts may serve the same VIP)
	Verdict  diagnose.Grade     `json:"verdict"`
	Findings []diagnose.Finding `json:"findings"` // the problems found, most severe first
	// the condition to wait for before stopping a node, for example for an upgrade; absent if any
	// node can be stopped now
	Wait string `json:"wait,omitempty"`
	// the reason why the daemon did not respond; if set, host is present, and cluster and all later
	// fields are absent
	Error string `json:"error,omitempty"`
	// The state of this host, as determined without the daemon.
	Host *stale.Report `json:"host,omitempty"`
	*nodestatus.Status
}

func newStatusCommand() *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use:   "status",
		Short: "Say whether all is well, who owns each VIP group, and what is wrong",
		Long: "Say whether all is well, and what to do if it is not; then who owns each VIP group since when and why, the nodes, and\n" +
			"everything that is wrong. The first word is OK, WARNING (safe and served, but look), OUTAGE (somebody is not\n" +
			"served) or UNSAFE (two hosts may answer).\n\n" +
			"When the daemon does not answer, it says what that left on this host (as root). The exit code is then 1, and also\n" +
			"when this node has no quorum.",
		Example: "  quorate status\n  quorate status --json | jq '.vips[].owner'\n  quorate status --wait 2m    # after a restart, before the next one",
		Args:    noArgs,
	}
	c.Flags().Var(durationFlag(&wait, 0), "wait", "look until any node may be stopped, for so long at most; the exit code is 1 if none may be by then")
	return bindDaemonCommand(c, daemonCommand[statusReport]{
		request: func(ctx context.Context, client *api.Client, _ []string) (statusReport, error) {
			st, err := client.Status(ctx)
			deadline := time.Now().Add(wait)
			for err != nil || diagnose.WaitReason(st) != "" {
				if !time.Now().Before(deadline) || ctx.Err() != nil {
					break
				}
				syncx.Sleep(ctx, time.Second)
				st, err = client.Status(ctx)
			}
			all := diagnose.Findings(st)
			return statusReport{Verdict: diagnose.WorstGrade(all), Findings: append([]diagnose.Finding{}, all...), Wait: diagnose.WaitReason(st), Status: &st}, err
		},
		offline: func(_ context.Context, t *daemonTarget, cause error) (statusReport, error) {
			host := stale.Inspect(cmp.Or(t.configFile, defaultConfig), t.socket)
			f := staletext.DaemonDownFinding(cause, !errors.Is(cause, api.ErrNoDaemon), host)
			if isUninitializedHost(cause) && t.socket+t.configFile == "" {
				f.Message, f.Advice = notANodeMessage+host.Config, becomeNodeHint
			}
			return statusReport{Verdict: f.Grade, Findings: []diagnose.Finding{f}, Error: cause.Error(), Host: &host}, nil
		},
		render: func(p *termui.Page, r statusReport) {
			if r.Host != nil {
				staletext.WriteReport(p, r.Findings[0], *r.Host)
				return
			}
			statustext.WriteStatus(p, *r.Status, r.Findings)
		},
		exitErr: func(r statusReport) error {
			if wait > 0 && r.Wait != "" {
				return fmt.Errorf("stop no other node yet: %s", r.Wait)
			}
			if r.Host != nil { // the daemon did not answer, so there is no status
				return errReported
			}
			needsQuorum := r.Election != nodestatus.ElectionVRRP && r.State != nodestatus.NodeRemoved
			return errReportedIf(needsQuorum && !r.Quorum)
		},
	})
}
