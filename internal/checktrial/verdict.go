package checktrial

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/util/humanize"
)

// maxGroupWarnings limits the warnings that are about one group each.
const maxGroupWarnings = 10

// A Failure is a health check or tracked interface that fails on a node.
type Failure struct {
	Node    string
	Subject string // such as "check nginx"
	Reason  string // may quote a program's output
}

// String returns the failure as a sentence.
func (f Failure) String() string {
	return fmt.Sprintf("%s fails on %s: %s", f.Subject, f.Node, f.Reason)
}

// An Outage is a group that the change would take down.
type Outage struct {
	Group    string
	Failures []Failure // one for each node that was tried, beginning with the owner
}

// A Verdict is the predicted effect of a change.
type Verdict struct {
	Outages []Outage
	// Warnings describe what could not be tried, and failures that do not prove an outage.
	Warnings []string
}

// Judge evaluates the results of the plan's queries. results is keyed by node name, and is in the
// order of that node's queries. A node's results may be incomplete or absent.
func (p *Plan) Judge(results map[string][]Result) (v Verdict) {
	j := judge{networks: p.networks, results: results}
	var atRisk []string
	for _, g := range p.groups {
		failures, warning := j.judgeGroup(g)
		if failures != nil {
			v.Outages = append(v.Outages, Outage{Group: g.name, Failures: failures})
		} else if warning != "" {
			atRisk = append(atRisk, warning)
		}
	}
	v.Warnings = atRisk
	if more := len(atRisk) - maxGroupWarnings; more > 0 {
		v.Warnings = append(atRisk[:maxGroupWarnings], "health checks also fail for "+humanize.Count(more, "other group"))
	}
	for _, n := range p.Nodes {
		if untried := j.untried(n); untried != nil {
			v.Warnings = append(v.Warnings, fmt.Sprintf("%s: no result for %s, which counts as a pass. The node "+
				"may be unreachable, a node may run an older release, or the health check or its service may be slow",
				n.Name, humanize.JoinTruncated(untried)))
		}
	}
	return v
}

// A judge looks up and interprets the results.
type judge struct {
	networks networks
	results  map[string][]Result
}

// A nodeOutcome is what the results say about one node and one group.
type nodeOutcome struct {
	failure  *Failure  // nil if the node counts as passing
	cause    condition // of failure
	isUnsure bool      // a result is missing
	excused  *Failure  // a failure that the change itself may end
}

// judgeGroup returns the failures that would take g down. If it stays up, judgeGroup may return a warning.
func (j judge) judgeGroup(g group) (failures []Failure, warning string) {
	owner := j.outcome(g, g.nodes[0], true)
	if owner.failure != nil && owner.cause.isNew && owner.cause.isOwnerOnly() {
		// The health check cannot be tried on a standby, where the service is stopped. It fails against
		// a service that works, so a move is unlikely to help.
		if g.releases {
			return []Failure{*owner.failure}, ""
		}
		return nil, fmt.Sprintf("%s will move, or its service will be restarted, until this is fixed: %s",
			g.name, owner.failure)
	}
	outcomes := []nodeOutcome{owner}
	for _, n := range g.nodes[1:] {
		outcomes = append(outcomes, j.outcome(g, n, false))
	}
	var evidence *Failure // a failure for which the change is to blame
	for _, o := range outcomes {
		switch {
		case o.failure != nil:
			failures = append(failures, *o.failure)
			if evidence == nil && o.cause.isNew {
				evidence = o.failure
			}
		case o.excused != nil:
			warning = fmt.Sprintf("%s goes down unless a VIP or route in this change fixes this: %s", g.name, o.excused)
		case !o.isUnsure:
			return nil, ""
		}
	}
	switch {
	case !g.releases:
		return nil, ""
	case warning != "" || evidence == nil:
		return nil, warning
	case len(failures) < len(outcomes):
		return nil, fmt.Sprintf("%s may go down: %s", g.name, evidence)
	}
	return failures, ""
}

// outcome evaluates the conditions of g on node n. Of several failures, it returns the most telling.
func (j judge) outcome(g group, n *Node, isOwner bool) (o nodeOutcome) {
	for _, c := range g.conditions {
		if c.isOwnerOnly() && !isOwner {
			continue
		}
		r := j.result(n, n.index[c.subject])
		switch {
		case !r.Known:
			o.isUnsure = true
		case r.Failure == "":
		case j.needsTheChange(c, r):
			o.excused = &Failure{Node: n.Name, Subject: c.subject, Reason: r.Failure}
		case o.failure == nil || c.isNew && (!o.cause.isNew || c.isOwnerOnly()):
			o.failure = &Failure{Node: n.Name, Subject: c.subject, Reason: humanize.JoinNonEmpty("; ", r.Failure, c.advice)}
			o.cause = c
		}
	}
	return o
}

// needsTheChange reports whether c has failed on a target that becomes reachable only with the change.
func (j judge) needsTheChange(c condition, r Result) bool {
	if c.check == nil {
		return false
	}
	return j.networks.isAdded(r.Target) || slices.ContainsFunc(c.check.LiteralTargets(), j.networks.isAdded)
}

func (j judge) result(n *Node, query int) Result {
	if results := j.results[n.Name]; query < len(results) {
		return results[query]
	}
	return Result{}
}

// untried returns the subjects of the queries to which n has given no result.
func (j judge) untried(n *Node) (subjects []string) {
	for subject, query := range n.index {
		if !j.result(n, query).Known {
			subjects = append(subjects, subject)
		}
	}
	slices.Sort(subjects)
	return subjects
}
