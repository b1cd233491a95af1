package admin

import (
	"context"
	"errors"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/preflight"
)

var errPreflightSlow = errors.New("the configuration and its programs could not be examined in time; " +
	"use a longer --time, or look for a hung file system")

// runPreflight runs the tests of `quorate check` on this node. File access cannot be interrupted, so
// they may outlive ctx, and are not started again until they have finished.
func (d Diagnostics) runPreflight(ctx context.Context) (*doctor.Preflight, error) {
	var state *fsm.State
	if d.Member != nil && d.Member.Raft().State().Formed() {
		state = d.Member.Raft().State()
	}
	if !d.preflightMu.TryLock() {
		return nil, errPreflightSlow
	}
	done := make(chan doctor.Preflight, 1)
	go func() {
		defer d.preflightMu.Unlock()
		done <- preflight.ExamineRunning(d.Config, state)
	}()
	select {
	case result := <-done:
		return &result, nil
	case <-ctx.Done():
		return nil, errPreflightSlow
	}
}

// describeStandby returns whether the node with the status st could take over each group in doc. It
// returns nil if the node's view is not current. The result selects the standbys that are compared
// with the owner.
func describeStandby(st nodestatus.Status, doc fsm.Document) *doctor.Standby {
	sameName := func(v nodestatus.VIPStatus, g fsm.Group) bool { return v.Name == g.Name }
	if st.State != nodestatus.NodeRunning || st.Starting || !st.Quorum {
		return nil
	}
	if st.Revision != doc.Revision || !slices.EqualFunc(st.VIPs, doc.Groups, sameName) {
		return nil
	}
	// Groups that move together are only as ready as the least ready of them.
	roots := doc.AffinityRoots()
	worst := map[int]doctor.Readiness{}
	for i, root := range roots {
		worst[root] = max(worst[root], groupReadiness(st.Node, st.VIPs[i], doc.Groups[i]))
	}
	out := &doctor.Standby{Revision: st.Revision}
	for _, root := range roots {
		out.Groups = append(out.Groups, worst[root])
	}
	return out
}

func groupReadiness(node string, v nodestatus.VIPStatus, g fsm.Group) doctor.Readiness {
	switch {
	case g.Excludes(node):
		return doctor.Excluded
	case v.Failing:
		return doctor.Failing
	case v.Problem != "":
		return doctor.Impaired
	case len(v.OtherRole) > 0:
		return doctor.OtherRole
	}
	return doctor.Ready
}

// withoutManyForecasts returns st without its forecasts if there are many groups, because the status could
// otherwise exceed the size limit of a reply. The coordinating node has forecasts of its own.
func withoutManyForecasts(st nodestatus.Status) *nodestatus.Status {
	if len(st.VIPs) >= core.ManyGroups {
		st.VIPs = slices.Clone(st.VIPs)
		for i := range st.VIPs {
			st.VIPs[i].Forecast = nil
		}
	}
	return &st
}
