package fsm

import (
	"maps"
	"slices"
	"strings"
)

const (
	// maxHookErrorLen is the maximum length of HookResult.Error in bytes.
	maxHookErrorLen = 256
	// maxHookResults limits the number of hook results in one Report.
	maxHookResults = 128
)

// A HookResult is the outcome of a group's active hooks on its owner.
type HookResult struct {
	Group string
	Epoch uint64 // the assignment under which the owner ran the hooks
	Error string `json:",omitempty"` // empty if the hooks succeeded
}

// HookFailure returns the error with which the active hook of a group last failed on its current
// owner, or "" if no failure is on record.
func (s *State) HookFailure(group string) string {
	if f, ok := s.HookFailures[group]; ok && f.Epoch == s.Assignments[group].Epoch {
		return f.Error
	}
	return ""
}

// NewHookReport returns the Report that brings the recorded hook failures of a node's groups up to
// date. The errors argument has the latest outcome on that node by group, with "" for success. The
// result is nil if the record is current, or if the cluster's format version cannot store it.
func (s *State) NewHookReport(node InstanceID, errors map[string]string) *Report {
	if !gateHookFailures.In(s.Level) {
		return nil
	}
	var results []HookResult
	for _, group := range slices.Sorted(maps.Keys(errors)) {
		a := s.Assignments[group]
		r := HookResult{Group: group, Epoch: a.Epoch, Error: truncateHookError(errors[group])}
		if a.Owner == node && s.isNewHookResult(r) && len(results) < maxHookResults {
			results = append(results, r)
		}
	}
	if results == nil {
		return nil
	}
	return &Report{Hooks: results}
}

// isNewHookResult reports whether r concerns the current assignment and turns a success into a
// failure or the reverse. Repeated failures are not new, so retries cannot flood the history.
func (s *State) isNewHookResult(r HookResult) bool {
	a := s.Assignments[r.Group]
	current := a.Epoch == r.Epoch && !a.Owner.IsZero()
	return current && (r.Error == "") != (s.HookFailure(r.Group) == "")
}

// applyHookResults records the hook results of a Report and adds them to the history.
func (s *State) applyHookResults(index uint64, c Command) {
	if len(c.Report.Hooks) == 0 {
		return
	}
	s.HookFailures = cloneMap(s.HookFailures)
	for _, r := range c.Report.Hooks {
		r.Error = truncateHookError(r.Error)
		if !s.isNewHookResult(r) {
			continue
		}
		s.HookFailures[r.Group] = r
		kind := EventHookFailed
		if r.Error == "" {
			kind = EventHookSucceeded
		}
		s.appendEvent(Event{
			Index: index,
			At:    c.At,
			Kind:  kind,
			Group: r.Group,
			Node:  s.Assignments[r.Group].Owner,
			Why:   r.Error,
		})
	}
	// Drop successes, and the failures of earlier assignments and deleted groups.
	maps.DeleteFunc(s.HookFailures, func(group string, _ HookResult) bool { return s.HookFailure(group) == "" })
	if len(s.HookFailures) == 0 {
		s.HookFailures = nil // as after decoding a snapshot
	}
}

func truncateHookError(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxHookErrorLen)], "")
}
