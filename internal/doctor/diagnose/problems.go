package diagnose

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// DerivedProblems returns the problems that repeat other fields of the status: one for each host
// setting that blocks clients, one for a file with unapplied edits, and one for all groups without a
// standby. The daemon appends them to the status.
func DerivedProblems(s nodestatus.Status) (problems []nodestatus.Problem) {
	add := func(code nodestatus.Code, message string) {
		problems = append(problems, nodestatus.Problem{Code: code, Message: message})
	}
	for _, setting := range s.Settings {
		add(nodestatus.CodeHostSetting, setting.Description+": "+setting.Hint)
	}
	if s.UnappliedFile != nil {
		add(nodestatus.CodeNotApplied, DescribeUnappliedFile(s.UnappliedFile))
	}
	var groups []string
	var reason string
	for _, v := range s.VIPs {
		if lacksStandby(s, v) {
			groups = append(groups, v.Name)
			reason = cmp.Or(reason, describeNoStandby(&v))
		}
	}
	if len(groups) > 0 {
		add(nodestatus.CodeNoStandby,
			"no other node can take over "+humanize.JoinTruncated(groups)+" if the owner fails: "+reason)
	}
	return problems
}

// PrimaryProblems returns the node's problems, except for those that repeat another field of the
// status. Those fields have findings with their own ids.
func PrimaryProblems(s nodestatus.Status) []nodestatus.Problem {
	return slices.DeleteFunc(slices.Clone(s.ProblemDetails), nodestatus.Problem.RepeatsField)
}

// ownProblemFinding returns the finding for a problem of the reporting node.
func ownProblemFinding(s nodestatus.Status, p nodestatus.Problem) Finding {
	f := problemFinding(s.Node, witnessName(s), p)
	if p.Code != nodestatus.CodeNotOperational || findMember(s, s.Node).UnableCode != nodestatus.CodeNoMajority {
		return f
	}
	voters := slicesx.Map(s.AllVoters(), func(m nodestatus.MemberStatus) string { return m.Name })
	return f.quoting(ConnectionErrors(s, voters...))
}

// problemFinding returns the finding for a problem of the named node. witness is the name of the shared
// witness, or "".
func problemFinding(node, witness string, p nodestatus.Problem) Finding {
	f := newFinding(finding.Problem, finding.Warning, p.Message, p.Hint).withCode(p.Code).about(node)
	switch {
	case p.Code == nodestatus.CodeNodeOutdated:
		f.scope.culprit = p.To
	case p.To != "":
		f.scope.paths = []nodePair{{node, p.To}}
	case p.Code == nodestatus.CodeWitnessNotRegistered, p.Code == nodestatus.CodeWitnessOutdated:
		f.scope.culprit = witness
	case p.Code == nodestatus.CodeWitnessFailing:
		f.scope.peers = []string{witness}
	case p.Code == nodestatus.CodeDiskFailed:
		f.Message = node + " " + p.Message
		f.Advice = fmt.Sprintf(diskAdvice, node)
	}
	if p.Group != "" {
		f.Group = p.Group
		f.Groups = []string{p.Group}
	}
	return f
}
