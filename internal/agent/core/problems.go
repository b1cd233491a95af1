package core

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quorate/quorate/internal/nodestatus"
)

// A problemSet holds the problems that an operator must fix on this host.
type problemSet map[problemKey]nodestatus.Problem

type problemKey struct {
	code  nodestatus.Code
	group string
}

// SetProblem records a problem of this host, or clears it if err is nil. The first error is logged,
// and the latest one appears in the status until the problem with the same code is cleared.
func (s *NodeState) SetProblem(code nodestatus.Code, summary string, err error) {
	s.SetGroupProblem(code, "", summary, err)
}

// SetGroupProblem is like SetProblem for a problem that the host can have once for each group, also
// after the group was deleted. Other problems of a group are reported in that group's state.
func (s *NodeState) SetGroupProblem(code nodestatus.Code, group, summary string, err error) {
	key := problemKey{code, group}
	_, known := s.problems[key]
	switch {
	case err == nil && known:
		delete(s.problems, key)
		s.Log(Info, "resolved: "+summary)
	case err != nil:
		s.problems[key] = nodestatus.Problem{Code: code, Group: group, Message: summary + ": " + err.Error()}
		if !known {
			s.Log(Error, summary, "error", err)
		}
	}
}

// HostProblems returns the current problems, sorted by code and group.
func (s *NodeState) HostProblems() []nodestatus.Problem {
	return slices.SortedFunc(maps.Values(s.problems), func(a, b nodestatus.Problem) int {
		return cmp.Or(cmp.Compare(a.Code, b.Code), cmp.Compare(a.Group, b.Group))
	})
}
