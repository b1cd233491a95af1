package fsm

import "slices"

// This file records the results of the hooks that, unlike the active hook, can fail on any node.

// maxStopFailures limits State.StopFailures. A node still shows its own further failures.
const maxStopFailures = 256

// A NodeHookResult is the outcome of one of a group's hooks on a node.
//
// The failure of a backup or fault hook stays on record until any hook of the group succeeds on that
// node. The failure of a before_active hook is only added to the history, because the group moves on.
type NodeHookResult struct {
	Group string
	Node  InstanceID
	Hook  string // the configuration key of the hook
	Error string `json:",omitempty"` // empty if the hook succeeded
}

func (r NodeHookResult) isStopHook() bool { return r.Hook == "backup" || r.Hook == "fault" }

// StopHookFailures returns the failures of a group's backup and fault hooks that are on record, at
// most one for each node. The group's service may still be running on those nodes.
func (s *State) StopHookFailures(group string) (failures []NodeHookResult) {
	for _, f := range s.StopFailures {
		if f.Group == group {
			failures = append(failures, f)
		}
	}
	return failures
}

// UnrecordedHookResults returns those of a node's latest hook results that Report.NodeHooks must
// carry to bring the record up to date, as far as they fit into one Report. It returns none if the
// state's format version cannot store them.
func (s *State) UnrecordedHookResults(results []NodeHookResult) (unrecorded []NodeHookResult) {
	if !gateStopFailures.In(s.Level) {
		return nil
	}
	for _, r := range results {
		r.Error = truncateHookError(r.Error)
		if len(unrecorded) < maxHookResults && s.isNewNodeHookResult(r) {
			unrecorded = append(unrecorded, r)
		}
	}
	return unrecorded
}

// isNewNodeHookResult reports whether r changes the record. A repeated failure of a backup or fault
// hook does not, so that reruns cannot flood the history.
func (s *State) isNewNodeHookResult(r NodeHookResult) bool {
	isRecorded := s.findStopFailure(r) >= 0
	switch {
	case r.Error == "":
		return isRecorded
	case r.isStopHook():
		return !isRecorded && len(s.StopFailures) < maxStopFailures && !s.isObsolete(r)
	}
	return r.Hook == "before_active"
}

// findStopFailure returns the position in s.StopFailures for the group and node of r, or -1.
func (s *State) findStopFailure(r NodeHookResult) int {
	return slices.IndexFunc(s.StopFailures, func(f NodeHookResult) bool { return f.Node == r.Node && f.Group == r.Group })
}

// isObsolete reports whether the group or the node of r no longer exists.
func (s *State) isObsolete(r NodeHookResult) bool {
	_, isMember := s.Nodes[r.Node]
	_, isConfigured := s.Document.Group(r.Group)
	return !isMember || !isConfigured
}

// deleteStopFailures drops the failures for which match is true.
func (s *State) deleteStopFailures(match func(NodeHookResult) bool) {
	s.StopFailures = slices.DeleteFunc(slices.Clone(s.StopFailures), match)
	if len(s.StopFailures) == 0 {
		s.StopFailures = nil // as after decoding a snapshot
	}
}

// applyNodeHookResults records Report.NodeHooks and adds the results to the history.
func (s *State) applyNodeHookResults(index uint64, c Command) {
	for _, r := range c.Report.NodeHooks {
		r.Error = truncateHookError(r.Error)
		if !s.isNewNodeHookResult(r) {
			continue
		}
		e := Event{Index: index, At: c.At, Kind: EventHookFailed, Group: r.Group, Node: r.Node, Why: r.Error, Hook: r.Hook}
		if r.Error == "" {
			e.Kind = EventHookSucceeded
			recorded := s.StopFailures[s.findStopFailure(r)]
			s.deleteStopFailures(func(f NodeHookResult) bool { return f == recorded })
		} else if r.isStopHook() {
			s.StopFailures = append(slices.Clip(s.StopFailures), r)
		}
		s.appendEvent(e)
	}
}
