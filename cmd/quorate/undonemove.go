package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An undoneMoves finds out which of the groups that a command moves have returned to their owner, because their
// service failed to stop. It reads the history, since a group can return and move on between two polls.
type undoneMoves struct {
	client  *api.Client
	groups  map[string]bool
	after   uint64               // the log index up to which the history has been read
	returns map[string]api.Event // by group
	status  nodestatus.Status    // the latest
}

// newUndoneMoves watches for returns of the groups after the given log index.
func newUndoneMoves(client *api.Client, after uint64, groups []string) *undoneMoves {
	return &undoneMoves{client: client, groups: slicesx.Set(groups), after: after, returns: map[string]api.Event{}}
}

// latestEpoch returns the log index of the newest assignment in s.
func latestEpoch(s nodestatus.Status) (latest uint64) {
	for i := range s.VIPs {
		latest = max(latest, s.VIPs[i].Epoch)
	}
	return latest
}

// observe is called after each poll, and reports whether any of the groups has returned.
func (u *undoneMoves) observe(ctx context.Context, s nodestatus.Status) bool {
	u.status = s
	isNew := func(v nodestatus.VIPStatus) bool { return v.BeforeActive && v.Epoch > u.after && u.groups[v.Name] }
	if !slices.ContainsFunc(s.VIPs, isNew) {
		return len(u.returns) > 0
	}
	history, err := u.client.Events(ctx, u.after, 0)
	for _, e := range history.Events {
		if e.Index > u.after && e.Reason == fsm.ReasonStopFailed.String() && u.groups[e.Group] {
			u.returns[e.Group] = e
		}
	}
	if err == nil { // otherwise the next poll retries
		u.after = latestEpoch(s)
	}
	return len(u.returns) > 0
}

func (u *undoneMoves) has(group string) bool {
	_, ok := u.returns[group]
	return ok
}

// await reports whether the groups that have returned are served again, or have failed to start. If not, it lets
// wait observe the others.
func (u *undoneMoves) await(ctx context.Context, wait *hookWait) (isOver bool) {
	starting := slicesx.Filter(u.status.VIPs, func(v nodestatus.VIPStatus) bool {
		e, hasReturned := u.returns[v.Name]
		return hasReturned && !hasFailedAfterReturn(v, e) && !isServedBy(u.status, v, e.To, e.Index)
	})
	wait.observe(ctx, starting...)
	return len(starting) == 0
}

// hasFailedAfterReturn reports whether a group has failed to start on the node to which the event e returned it,
// or has left that node again.
func hasFailedAfterReturn(v nodestatus.VIPStatus, e api.Event) bool {
	return v.Epoch >= e.Index && (v.StartFailed || v.Owner != e.To)
}

// err describes the first group that has returned, and names the others. It is nil if there is none.
func (u *undoneMoves) err(ctx context.Context) error {
	if len(u.returns) == 0 {
		return nil
	}
	groups := slices.Sorted(maps.Keys(u.returns))
	e := u.returns[groups[0]]
	text := u.describeFailure(ctx, e) + "\n" + u.describeOutcome(e)
	if others := groups[1:]; len(others) > 0 {
		text += "\nThese groups have returned too: " + humanize.JoinTruncated(others) + "; see `quorate events`"
	}
	return errors.New(text)
}

// describeFailure quotes the hook that has caused the return e. The history may lack the error for a second, and
// omits repeated ones, so it asks the node that ran the hook.
func (u *undoneMoves) describeFailure(ctx context.Context, e api.Event) string {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopResultTimeout)
	defer cancel()
	there, _ := u.client.GroupStatus(ctx, e.Group, e.To) // the return is worth reporting without the error
	if f := there.ReturnCause; f != nil {
		return fmt.Sprintf("the %s hook of %s failed on %s: %s", f.Hook, e.Group, e.To, termui.Escape(f.Error))
	}
	return fmt.Sprintf("the service of %s failed to stop on %s; `quorate events` has the hook's error", e.Group, e.To)
}

// describeOutcome describes the state of the group after the return e, and the next step for the operator.
func (u *undoneMoves) describeOutcome(e api.Event) string {
	v := api.FindGroup(u.status, e.Group)
	switch {
	case !hasFailedAfterReturn(v, e):
		return fmt.Sprintf("The service may still be running there, so the move was undone, and %s is back on %s. "+
			"Fix the cause and try again. To force the move, stop the daemon on %[2]s", e.Group, e.To)
	case v.Owner == e.To:
		return fmt.Sprintf("The move was undone, but the before_active hook then failed on %s. If another node "+
			"takes over, the service may be running on both. Run `quorate status`", e.To)
	}
	return fmt.Sprintf("The move was undone, but the group has since failed over to %s (%s). The service may still "+
		"be running on %s too. Run `quorate status`", cmp.Or(v.Owner, "no node"), v.Reason, e.To)
}

// mayStillReturn reports whether a group that follows the move with the given epoch has yet to leave its owner, or
// its new owner has yet to begin starting the service.
func mayStillReturn(s nodestatus.Status, v nodestatus.VIPStatus, epoch uint64) bool {
	hasBegun := v.WaitingCode == nodestatus.CodeOwnerStarting || hasStartFailed(v) || isServedBy(s, v, v.Owner, v.Epoch)
	return v.Epoch < epoch || !hasBegun && v.Owner != ""
}
