package diagnose

import (
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Releases up to format version 7 describe their problems only in sentences. This file calls them released
// daemons. During an upgrade, this version still reads such sentences from a daemon that has not been
// restarted, and from peers.

// releasedProblems is PrimaryProblems for the status of a released daemon. The problems have no codes.
func releasedProblems(s nodestatus.Status) (problems []nodestatus.Problem) {
	derived := DerivedProblems(s)
	for _, message := range s.Problems {
		isDerived := slices.ContainsFunc(derived, func(p nodestatus.Problem) bool { return p.Message == message })
		repeatsFormation := s.Formation != nil && strings.Contains(message, s.Formation.Reason)
		if !isDerived && !repeatsFormation {
			problems = append(problems, nodestatus.Problem{Message: message})
		}
	}
	return problems
}

// releasedProblemCode returns the code of a group's problem in the status of a released daemon, if
// the problem repeats another field. Otherwise it returns "".
func releasedProblemCode(v *nodestatus.VIPStatus) nodestatus.Code {
	for _, c := range v.Claims {
		if c.IsRecent() && strings.HasPrefix(v.Problem, c.Address+" ") {
			return nodestatus.CodeAddressClaimed
		}
	}
	if v.Failing && strings.HasSuffix(v.Problem, strings.Join(v.FailingReasons, "; ")) {
		return nodestatus.CodeFailing
	}
	return ""
}

// releasedReport completes a finding that a released daemon on the named node has reported. Such a report
// has no subject, and says "this node" or "this host" instead of the name.
func releasedReport(node string, r nodestatus.ReportedFinding) nodestatus.ReportedFinding {
	rename := strings.NewReplacer("this node", node, "this host", node)
	r.Message = rename.Replace(r.Message)
	r.Advice = rename.Replace(r.Advice)
	if r.ID == finding.Check {
		r.Node = node
	}
	return r
}

// probedProblems returns the problems in a node's reply to doctor. Those of a released daemon have no codes.
func probedProblems(f *doctor.Facts) []nodestatus.Problem {
	if len(f.ProblemDetails) > 0 {
		return f.ProblemDetails
	}
	return slicesx.Map(f.Problems, func(message string) nodestatus.Problem { return nodestatus.Problem{Message: message} })
}
