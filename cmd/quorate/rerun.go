package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/syncx"
)

// rerunIdleTimeout is how long `quorate rerun` waits while no hook is running or awaited.
const rerunIdleTimeout = 15 * time.Second

// A rerunReport is the JSON output of `quorate rerun`.
type rerunReport struct {
	api.RerunStarted
	Error  string `json:"error,omitempty"` // why the hook failed; absent if it succeeded
	TookMS int64  `json:"took_ms"`         // the time until the hook had finished
}

func newRerunCommand() *cobra.Command {
	var node string
	c := &cobra.Command{
		Use:   "rerun GROUP",
		Short: "Run a group's hook again without moving the group",
		Long: `Run the hook of a group's current state again on one node, and wait until it has finished. On the
owner that is the active hook, and the group's owner-only health checks then start over with a new
start period. On any other node it is the backup or fault hook. The VIPs stay where they are.

If the service has failed, because before_active failed or an owner-only health check is failing,
the owner stops the service and starts it again at once. The VIPs are down meanwhile.

The default node is the group's owner, or this node with election: vrrp. The exit code is 1 if the
hook fails or reaches its timeout. Interrupting the command does not stop the hook.`,
		Example:           "  quorate rerun web\n  quorate rerun web --node n2",
		Args:              exactArgs(1, "a group"),
		ValidArgsFunction: completeArgs(completeGroups),
	}
	bindDaemonCommand(c, daemonCommand[rerunReport]{
		request: func(ctx context.Context, client *api.Client, args []string) (rerunReport, error) {
			start := time.Now()
			started, err := client.Rerun(ctx, api.RerunRequest{Group: args[0], Node: node})
			if err != nil {
				return rerunReport{}, err
			}
			wait, ctx, stop := newHookWait(ctx, c, rerunIdleTimeout)
			defer stop()
			report := rerunReport{RerunStarted: started}
			err = report.await(ctx, client, wait)
			report.TookMS = time.Since(start).Milliseconds()
			return report, err
		},
		render:  renderRerun,
		exitErr: rerunReport.exitError,
	})
	c.Flags().StringVar(&node, "node", "", "node on which to run the hook (default the group's owner)")
	// Fails only for an undefined flag.
	_ = c.RegisterFlagCompletionFunc("node", completeArgs(completeNodes))
	return c
}

// await waits until the hook has finished, and sets r.Error if it has failed. It returns an error if
// the hook's result is unknown.
func (r *rerunReport) await(ctx context.Context, client *api.Client, wait *hookWait) error {
	if r.Hook == "" {
		return nil
	}
	for range syncx.Ticks(ctx, pollInterval) {
		v, err := client.GroupStatus(ctx, r.Group, r.Node)
		if ctx.Err() != nil {
			break
		}
		if err != nil {
			return fmt.Errorf("the result of the %s hook of %s on %s is unknown: %w", r.Hook, r.Group, r.Node, err)
		}
		if finished, err := r.update(v); finished || err != nil {
			return err
		}
		if v.PendingHook != "" {
			v.WaitingCode = nodestatus.Code(v.PendingHook)
			v.WaitingFor = fmt.Sprintf("the %s hook on %s", v.PendingHook, r.Node)
		}
		wait.observe(ctx, v)
	}
	if errors.Is(context.Cause(ctx), errTimeout) {
		return fmt.Errorf("%s has made no progress with the %s hook of %s for %s; run `quorate status` on %[1]s",
			r.Node, r.Hook, r.Group, wait.timeout)
	}
	return context.Cause(ctx)
}

// update reports whether the hook has finished according to v, the group's status on the hook's
// node, and then sets r.Error. It returns an error if a change of state has made the result obsolete.
func (r *rerunReport) update(v nodestatus.VIPStatus) (finished bool, err error) {
	isActive := v.State == nodestatus.GroupActive
	left := v.Owner != r.Node && v.Owner != "" // with when_all_fail: release, a failed group has no owner
	superseded := false
	switch hook := core.Hook(r.Hook); {
	case r.Restart && isActive: // the active hook may be the one that starts the service
		finished = v.PendingHook == ""
		if finished && v.HookFailure != "" {
			r.Hook = string(core.HookActive)
			r.Error = v.HookFailure
		}
	case hook == core.HookBeforeActive:
		// StartError describes the previous attempt until the node backs off or loses the group.
		isBackingOff := v.StartFailed || v.RetryInMS > 0
		failed := v.StartError != "" && (isBackingOff && !left || left && hasStartFailed(v))
		if failed {
			r.Error = v.StartError
		}
		finished = failed || isActive
		superseded = left && !failed
	case r.Restart: // the service is stopping
		superseded = left
	case hook == core.HookActive:
		r.Error = v.HookFailure
		finished = v.PendingHook == ""
		superseded = !isActive
	default:
		failure, _ := v.StopHookFailureOn(r.Node)
		r.Error = cmp.Or(failure.Error, v.HarmlessHookError)
		finished = v.PendingHook == ""
		superseded = core.Hook(v.PendingHook).IsStart() || isActive && finished
	}
	if superseded {
		return false, fmt.Errorf("%s changed to the state %s on %s while its %s hook was running, so the hook's "+
			"result no longer applies; run `quorate events` for the reason", r.Group, v.State, r.Node, r.Hook)
	}
	return finished, nil
}

func renderRerun(p *termui.Page, r rerunReport) {
	switch {
	case r.Error != "": // exitError reports the failure
	case r.Hook == "":
		p.Printf("%s: no hook to run on %s; restarted any owner-only health checks and cleared any hook failure\n",
			r.Group, r.Node)
	case r.Restart:
		p.Printf("%s: restarted the service on %s; the %s hook succeeded after %d ms\n", r.Group, r.Node, r.Hook, r.TookMS)
	default:
		p.Printf("%s: the %s hook succeeded on %s in %d ms\n", r.Group, r.Hook, r.Node, r.TookMS)
	}
}

func (r rerunReport) exitError() error {
	if r.Error == "" {
		return nil
	}
	return fmt.Errorf("the %s hook of %s failed on %s: %s; see its output in %s on %[3]s",
		r.Hook, r.Group, r.Node, termui.Escape(r.Error), initsys.Daemon.Log())
}
