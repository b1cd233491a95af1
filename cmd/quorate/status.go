package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/internal/witness/server"
)

// A statusReport is the JSON output of `quorate status`.
type statusReport struct {
	// ok, warning (all VIPs are up, but something needs attention), outage (a VIP is down) or
	// unsafe (two hosts may serve the same VIP)
	Verdict  finding.Severity     `json:"verdict"`
	Findings []nodestatus.Finding `json:"findings"` // the problems found, most severe first
	// the condition to wait for before stopping a node, for example for an upgrade; absent if there
	// is none. Only --wait includes the conditions that a drain, a repair of the file or a reload ends
	Wait string `json:"wait,omitempty"`
	// the reason why the daemon did not respond; if set, host is present, and cluster and all later
	// fields are absent
	Error string `json:"error,omitempty"`
	// The state of this host, as determined without the daemon.
	Host *stale.Report `json:"host,omitempty"`
	// The shared witness on this host, if there is one. On a host without a node, verdict and findings
	// describe the witness, and cluster and all later fields are absent.
	SharedWitness *server.Status `json:"shared_witness,omitempty"`
	*nodestatus.Status

	findings []diagnose.Finding // for the text output
}

func newStatusReport(all []diagnose.Finding) statusReport {
	return statusReport{Verdict: diagnose.Verdict(all), Findings: diagnose.EncodeForStatus(all), findings: all}
}

// defaultWait is the timeout of --wait without a duration.
const defaultWait = "2m"

func newStatusCommand() *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the cluster's health, the VIP groups and the nodes",
		Long: `Show the cluster's health and the suggested fix for any problem, followed by the VIP groups, the
nodes and any further findings. The first word is one of:

  OK       all VIPs are up
  WARNING  something needs attention; all VIPs are up, unless a finding says that the node cannot tell
  OUTAGE   a VIP is down, or this node has no quorum
  UNSAFE   two hosts may hold the same VIP

Each finding ends with its id in brackets, under which docs/findings.md lists it. A finding that
another one explains is at most a consequence below its cause; --json lists them all.

--wait waits for up to two minutes, or for the given duration, as in --wait 10m. It also waits
while fewer than three nodes vote although peers and the witness name three or more, while the
voters are changing, and while a node that auto_rejoin removed has no successor. It waits while a
VIP is about to come up, and while stopping an owner would take its VIPs down, or move them from a
node that serves the clients to one that fails a health check or is known to be cut off from the
LAN, unless priorities, roles or drains leave no standby.
It waits while a node would not come back after a restart, for example because its file is invalid.
A voter counts as ready only once it has said so after the command began, which can take a lease.
The command also waits while a node is switching to another witness, or the nodes use different ones.

SUCCESSOR is the node that takes over if the owner fails. "quorate explain" gives the reasons.

The columns LOCAL-STATE, LEASE, VRRP and SERVICE describe the node on which you run the command,
not the owner. A standby therefore shows backup. SERVICE appears if a group has a before_active
hook. SINCE is the last change of owner, or the start of the outage if the VIP is down.

If the daemon does not respond, the command shows the state that it left on this host (requires
root). The exit code is 1 in that case, and when this node has no quorum.

On the host of a shared witness, the command describes the witness, and the exit code is 0 if it
responds. If the host is also a node, the witness appears only as a note.`,
		Example: `  quorate status
  quorate status --json | jq '.vips[].owner'
  quorate status --wait   # between the restarts of two nodes
  quorate status --wait 10m`,
		Args:              parseWaitArgument,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	c.Flags().Var(durationFlag(&wait, 0), "wait",
		"wait up to this long ("+defaultWait+" if omitted) until it is safe to stop any node; exit with status 1 on timeout")
	c.Flag("wait").NoOptDefVal = defaultWait
	var witness *server.Status
	return bindDaemonCommand(c, daemonCommand[statusReport]{
		request: func(ctx context.Context, client *api.Client, _ []string) (statusReport, error) {
			witness = inspectLocalWitness(ctx, c)
			if isWitnessOnly(witness) {
				return newWitnessReport(witness), nil
			}
			r, err := requestStatus(ctx, client, wait)
			r.SharedWitness = witness
			return r, err
		},
		offline: func(ctx context.Context, t *daemonTarget, cause error) (statusReport, error) {
			r, err := offlineStatus(ctx, t, cause)
			r.SharedWitness = witness
			return r, err
		},
		render:  renderStatus,
		exitErr: func(r statusReport) error { return statusExitError(r, wait > 0) },
	})
}

// parseWaitArgument accepts no argument except the duration in "--wait 10m". The flag parser leaves
// that as an argument, because it takes an optional value only from "--wait=10m".
func parseWaitArgument(c *cobra.Command, args []string) error {
	if len(args) != 1 || !c.Flags().Changed("wait") {
		return noArgs(c, args)
	}
	return c.Flags().Set("wait", args[0])
}

// requestStatus queries the daemon. It retries for up to wait, until the daemon responds and it is
// safe to stop any node.
//
// With a wait, a voter counts as ready only if it has said so since the call began, because a script
// may just have restarted that voter. This takes up to a lease, even if wait is shorter.
func requestStatus(ctx context.Context, client *api.Client, wait time.Duration) (statusReport, error) {
	began := time.Now()
	var waiter statusWaiter
	for {
		elapsed := time.Since(began)
		st, err := client.Status(ctx)
		reason := waitReason(st, wait > 0)
		isUnconfirmed := false
		if wait > 0 && reason == "" {
			reason = diagnose.UnconfirmedVoterReason(st, elapsed)
			isUnconfirmed = reason != ""
		}
		isOver := time.Since(began) >= wait || err == nil && waiter.isDone(st, time.Now())
		if isOver && !isUnconfirmed || ctx.Err() != nil {
			r := newStatusReport(diagnose.Findings(st))
			r.Wait = reason
			r.Status = &st
			return r, err
		}
		syncx.Sleep(ctx, time.Second)
	}
}

// A statusWaiter decides when --wait ends.
type statusWaiter struct {
	recoveryDeadline time.Time // zero until the cluster is first safe, but still recovering
}

// isDone reports whether st, which was taken at now, ends the wait. The wait for a cluster that seems to
// recover is limited, because only a VIP's owner may know that the outage lasts. A rolling upgrade would
// otherwise stall at every other node. The same limit applies to a report that may never come.
func (w *statusWaiter) isDone(st nodestatus.Status, now time.Time) bool {
	if waitReason(st, true) != "" || isVerdictPending(st) {
		return false
	}
	if !isRecovering(st) && !diagnose.AwaitsLANReport(st) {
		return true
	}
	if w.recoveryDeadline.IsZero() {
		// A restarted cluster brings its VIPs up after two leases and a few seconds.
		w.recoveryDeadline = now.Add(2*humanize.FromMillis(st.LeaseMS) + 10*time.Second)
	}
	return !now.Before(w.recoveryDeadline)
}

// isRecovering reports whether the cluster is electing a leader, or a VIP is about to come up.
func isRecovering(st nodestatus.Status) bool {
	isComingUp := func(v nodestatus.VIPStatus) bool { return diagnose.IsComingUp(st, &v) }
	isElecting := st.Election != nodestatus.ElectionVRRP && st.Quorum && st.Leader == ""
	return isElecting || slices.ContainsFunc(st.VIPs, isComingUp)
}

// offlineStatus inspects this host after the request to the daemon has failed with cause.
func offlineStatus(_ context.Context, t *daemonTarget, cause error) (statusReport, error) {
	host := stale.Inspect(cmp.Or(t.configFile, defaultConfig), t.socket)
	f := render.DaemonDownFinding(cause, !errors.Is(cause, api.ErrNoDaemon), host)
	if errors.Is(cause, api.ErrWaiting) {
		f = diagnose.AwaitedAddressFinding(cause.Error())
	} else if isUninitializedHost(cause) && t.socket+t.configFile == "" {
		f.Message = notANodeMessage + host.Config
		f.Advice = becomeNodeHint
	}
	r := newStatusReport([]diagnose.Finding{f})
	r.Error = cause.Error()
	r.Host = &host
	return r, nil
}

func renderStatus(p *termui.Page, r statusReport) {
	switch {
	case r.isAboutWitness():
		render.WriteWitnessStatus(p, r.SharedWitness)
		return
	case r.Host != nil:
		render.WriteDaemonDown(p, r.findings[0], *r.Host)
	default:
		render.WriteStatus(p, *r.Status, r.findings)
	}
	if w := r.SharedWitness; w != nil && w.State != server.StateUnknown {
		render.WriteWitnessNote(p, w)
	}
}

// statusExitError returns an error if the command must fail after it has printed r. waiting is true
// with --wait.
func statusExitError(r statusReport, waiting bool) error {
	if waiting && r.Wait != "" {
		return fmt.Errorf("do not stop another node yet: %s", r.Wait)
	}
	if r.isAboutWitness() {
		return errReportedIf(r.SharedWitness.State != server.StateRunning)
	}
	if r.Host != nil { // the daemon did not respond, so there is no status
		return errReported
	}
	needsQuorum := r.Election != nodestatus.ElectionVRRP && r.State != nodestatus.NodeRemoved
	return errReportedIf(needsQuorum && !r.Quorum)
}

// isVerdictPending reports whether the forecast or the findings are about to change, because the node has
// just started or the cluster has just changed. --wait waits for the real verdict, but does not fail for the lack of one.
func isVerdictPending(st nodestatus.Status) bool {
	isStarting := func(f diagnose.Finding) bool { return f.ID == finding.Starting }
	isNew := func(v nodestatus.VIPStatus) bool { return v.New }
	return st.IsForecastSettling() || slices.ContainsFunc(st.VIPs, isNew) ||
		slices.ContainsFunc(diagnose.Findings(st), isStarting)
}

// waitReason returns the condition to wait for before stopping a node, or "". With --wait, that
// includes the connections that the reporting node keeps although it is not drained, a node that would
// not come back after a restart, and an unfinished replacement of the witness. Without the flag it does
// not, because scripts check the reason before they drain the node, repair its file or give it the new witness.
func waitReason(st nodestatus.Status, waiting bool) string {
	if !waiting {
		return diagnose.WaitReason(st)
	}
	// Different witnesses come first, because they cause the other reasons and no wait ends them.
	if reason := cmp.Or(diagnose.TwoWitnessesReason(st), diagnose.WaitReason(st)); reason != "" {
		return reason
	}
	if slices.ContainsFunc(st.VIPs, func(v nodestatus.VIPStatus) bool { return v.OldConnections != nil }) {
		return diagnose.KeptConnectionsReason(st.Node)
	}
	return cmp.Or(diagnose.RestartReason(st), diagnose.WitnessSwitchReason(st))
}
