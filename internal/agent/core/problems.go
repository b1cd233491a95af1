package core

import (
	"maps"
	"slices"
)

// A problemSet maps the summary of each problem that an operator must fix on this host to its
// latest error.
type problemSet map[string]string

// SetProblem records a problem of this host, or clears it if err is nil. The first error is logged,
// and the latest one appears in the status until the problem with the same summary is cleared.
// Problems of a single group are reported in that group's state instead.
func (s *NodeState) SetProblem(summary string, err error) {
	_, known := s.problems[summary]
	switch {
	case err == nil && known:
		delete(s.problems, summary)
		s.Log(Info, "resolved: "+summary)
	case err != nil:
		s.problems[summary] = err.Error()
		if !known {
			s.Log(Error, summary, "error", err)
		}
	}
}

// HostProblems returns one message for each current problem, sorted by summary.
func (s *NodeState) HostProblems() (out []string) {
	for _, summary := range slices.Sorted(maps.Keys(s.problems)) {
		out = append(out, summary+": "+s.problems[summary])
	}
	return out
}
