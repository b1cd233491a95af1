package diagnose

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
)

// A coverage counts the subjects of a cluster-wide check: nodes, paths or interfaces. The check
// passes only if it ran on all of them, so returning early can never produce a pass.
type coverage struct{ expected, ran int }

// expectChecks records that the checks apply to one more subject. It must be called before anything
// that could keep them from running.
func (e *evaluator) expectChecks(ids ...finding.ID) {
	for _, id := range ids {
		c := e.coverage[id]
		c.expected++
		e.coverage[id] = c
	}
}

// countCheck records that a check has a result for one of its subjects.
func (e *evaluator) countCheck(id finding.ID) {
	c := e.coverage[id]
	c.ran++
	e.coverage[id] = c
}

// ranEverywhere reports whether a check has subjects, and a result for each, on the nodes that
// replied.
func (e *evaluator) ranEverywhere(id finding.ID) bool {
	c := e.coverage[id]
	skipped := slices.ContainsFunc(e.facts, func(f *doctor.Facts) bool { return hasSkipped(f, id) })
	return !skipped && c.ran > 0 && c.ran == c.expected
}

func hasSkipped(f *doctor.Facts, id finding.ID) bool {
	return slices.ContainsFunc(f.Skipped, func(s doctor.SkippedCheck) bool { return s.ID == id })
}

// addPassedChecks adds an OK finding for each check that ran everywhere and found nothing.
func (e *evaluator) addPassedChecks() {
	if len(e.facts) < len(e.in.Answers) {
		return // the subjects of a node that did not reply are unknown
	}
	for id, c := range e.coverage {
		if e.ranEverywhere(id) && !e.hasFinding(id) && !e.refuted[id] {
			e.addClusterFinding(finding.OK, id, "%s (%d checked)", catalog[id].okText, c.ran)
		}
	}
}

// supersedes reports whether the probe has a result for the condition that a finding from the status
// describes. A result for one node says nothing about another.
func (e *evaluator) supersedes(fromStatus Finding) bool {
	return e.ranEverywhere(fromStatus.ID) || slices.ContainsFunc(e.findings, func(f Finding) bool {
		if fromStatus.Node == "" && f.Severity > finding.OK {
			return f.ID == fromStatus.ID
		}
		return f.ID == fromStatus.ID && f.Node == cmp.Or(fromStatus.Node, e.in.Node)
	})
}
