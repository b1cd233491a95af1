package daemon

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

// hookReportInterval is the minimum time between two reports of hook results. It lets the results
// of many groups share one log entry.
const hookReportInterval = time.Second

// reportHookResults keeps the hook failures in the replicated state in step with the results on
// this node, so that every node shows them and the history records them.
func (n *memberNode) reportHookResults(ctx context.Context) error {
	for {
		select {
		case <-n.services.hooks.ResultsChanged():
		case <-ctx.Done():
			return nil
		}
		for syncx.Sleep(ctx, hookReportInterval) && n.syncHookResults(ctx) {
		}
	}
}

// syncHookResults commits the hook results that the replicated state lacks. It returns true if it
// must be called again. That is also the case while a hook has failed, because a new assignment to
// this node or a higher format version then requires another report.
func (n *memberNode) syncHookResults(ctx context.Context) (again bool) {
	results := n.services.hooks.ActiveResults()
	report := n.member.Raft().State().NewHookReport(n.member.Self().ID, results)
	if report == nil {
		return slices.ContainsFunc(slices.Collect(maps.Values(results)),
			func(failure string) bool { return failure != "" })
	}
	ctx, cancel := context.WithTimeout(ctx, api.AdminTimeout)
	defer cancel()
	if err := n.agent.Commit(ctx, fsm.Command{Report: report}); err != nil {
		n.log.Debug("cannot record hook results, retrying", "error", err)
	}
	return true
}

// describeHooks adds the failures of active hooks to a status. This node's own results take
// precedence, because the replicated state lags behind them. Without a cluster, state is empty.
func (n *node) describeHooks(s *nodestatus.Status, state *fsm.State) {
	results := n.services.hooks.ActiveResults()
	for i := range s.VIPs {
		v := &s.VIPs[i]
		v.HookFailure = state.HookFailure(v.Name)
		if failure, known := results[v.Name]; known && failure == "" {
			v.HookFailure = ""
		} else {
			v.HookFailure = cmp.Or(v.HookFailure, failure)
		}
	}
}
