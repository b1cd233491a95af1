package core

import (
	"maps"
	"slices"
)

// troubles are what a person has to mend on this host, each with its newest error.
type problemSet map[string]string

// Trouble notes whether something of this host is as it should be. The first error is a line of the log, and the newest
// one a problem in the status until Trouble is called for the same with nil. What has gone wrong with a group is said by the group's own state instead.
func (s *NodeState) SetProblem(summary string, err error) {
	_, known := s.problems[summary]
	switch {
	case err == nil && known:
		delete(s.problems, summary)
		s.Log(Info, "this is over: "+summary)
	case err != nil:
		s.problems[summary] = err.Error()
		if !known {
			s.Log(Error, summary, "error", err)
		}
	}
}

// Troubles returns a sentence for each of them.
func (s *NodeState) HostProblems() (out []string) {
	for _, summary := range slices.Sorted(maps.Keys(s.problems)) {
		out = append(out, summary+": "+s.problems[summary])
	}
	return out
}
