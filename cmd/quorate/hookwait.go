package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/syncx"
)

// This file lets commands wait for hooks, which can take minutes.

const (
	// hookPollInterval is the pause between polls while a command waits for a hook.
	hookPollInterval = 50 * time.Millisecond
	// hookProgressDelay is how long a wait must last to be printed.
	hookProgressDelay = 200 * time.Millisecond
	// stopResultTimeout limits the requests to a previous owner for the results of its stop hooks.
	stopResultTimeout = 2 * time.Second
)

// A hookWait is the time limit of a command that may have to wait for hooks. The daemon limits each
// hook by its own timeout, so the command's limit starts over whenever a hook is the reason to wait,
// unless the user has set it.
type hookWait struct {
	timeout  time.Duration
	isFixed  bool // the user has set the timeout
	timer    *time.Timer
	progress io.Writer
	waits    map[string]*groupWait // by group
}

// A groupWait is the latest reason for which a group was waiting.
type groupWait struct {
	code    nodestatus.Code
	owner   string
	since   time.Time
	printed bool
}

// newHookWait returns the hookWait for the command c, and a context that ends with the cause
// errTimeout when the time limit is reached.
func newHookWait(ctx context.Context, c *cobra.Command, timeout time.Duration) (*hookWait, context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &hookWait{
		timeout:  timeout,
		isFixed:  c.Flags().Changed("timeout"),
		timer:    time.AfterFunc(timeout, func() { cancel(errTimeout) }),
		progress: c.ErrOrStderr(),
		waits:    map[string]*groupWait{},
	}
	stop := func() {
		w.timer.Stop()
		cancel(nil)
	}
	return w, ctx, stop
}

// observe is called after each poll with the groups that the command still waits for. If any of them
// waits for a hook, observe prints that, restarts the time limit, and pauses until the next poll.
func (w *hookWait) observe(ctx context.Context, groups ...nodestatus.VIPStatus) {
	waitsForHook := false
	for _, v := range groups {
		if v.WaitingFor != "" {
			waitsForHook = true
			w.printProgress(v)
		}
	}
	if !waitsForHook {
		return
	}
	if !w.isFixed {
		w.timer.Reset(w.timeout)
	}
	syncx.Sleep(ctx, hookPollInterval)
}

// printProgress prints the reason for which a group is waiting, once it has lasted for a while.
func (w *hookWait) printProgress(v nodestatus.VIPStatus) {
	wait := w.waits[v.Name]
	if wait == nil || wait.code != v.WaitingCode || wait.owner != v.Owner {
		wait = &groupWait{code: v.WaitingCode, owner: v.Owner, since: time.Now()}
		w.waits[v.Name] = wait
	}
	if !wait.printed && time.Since(wait.since) >= hookProgressDelay {
		wait.printed = true
		fmt.Fprintf(w.progress, "%s: waiting for %s\n", v.Name, v.WaitingFor)
	}
}

// warnOfFailedStops prints a warning for each group whose backup or fault hook has failed on node.
// groups is their local status, and moved names those that the command has taken from the node.
func (w *hookWait) warnOfFailedStops(
	ctx context.Context, client *api.Client, node string, groups []nodestatus.VIPStatus, moved []string,
) {
	ctx, cancel := context.WithTimeout(ctx, stopResultTimeout)
	defer cancel()
	for _, v := range groups {
		failure, failed := v.StopHookFailureOn(node)
		// The next owner can be up before the failure has reached the replicated state.
		if !failed && v.BeforeActive && node != "" && slices.Contains(moved, v.Name) {
			there, _ := client.GroupStatus(ctx, v.Name, node) // on error, only the local status counts
			failure, failed = there.StopHookFailureOn(node)
		}
		if failed {
			fmt.Fprintf(w.progress, "warning: the %s hook of %s failed on %s, so the service may still be running "+
				"there: %s; fix the cause, and run `quorate rerun %[2]s --node %[3]s`\n",
				failure.Hook, v.Name, node, termui.Escape(failure.Error))
		}
	}
}

// hasStartFailed reports whether the before_active hook of a group has failed on its owner, or on
// the node from which the owner took the group.
func hasStartFailed(v nodestatus.VIPStatus) bool {
	return v.StartFailed || v.Reason == fsm.ReasonStartFailed.String()
}

// startFailureError describes the failure of a group's before_active hook on node. v is the group's
// status since then.
func startFailureError(ctx context.Context, client *api.Client, v nodestatus.VIPStatus, node string) error {
	// Only that node knows the hook's error. The failure is worth reporting without it.
	there, _ := client.GroupStatus(ctx, v.Name, node)
	outcome := "The group is down until the hook succeeds on a node"
	if v.Owner != node {
		outcome = "The group has moved on to " + cmp.Or(v.Owner, "no node")
	}
	cause := humanize.Prefixed(": ", termui.Escape(there.StartError))
	return fmt.Errorf("the before_active hook of %s failed on %s%s\n%s. Run `quorate status`, and see the hook's "+
		"output in %s on %[2]s", v.Name, node, cause, outcome, initsys.Daemon.Log())
}

// findFailedNode returns the node on which the before_active hook of a group failed last.
func findFailedNode(ctx context.Context, client *api.Client, v nodestatus.VIPStatus) string {
	if v.StartFailed {
		return v.Owner
	}
	history, _ := client.Events(ctx, 0, 0) // on error, the history is empty
	for _, e := range slices.Backward(history.Events) {
		if e.Group == v.Name && e.Kind == fsm.EventOwnerChanged.String() && e.Reason == fsm.ReasonStartFailed.String() {
			return e.From
		}
	}
	return "its previous owner"
}
