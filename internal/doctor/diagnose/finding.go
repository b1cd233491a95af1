package diagnose

import (
	"cmp"
	"fmt"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A Grade is the severity of a finding. Greater values are more severe.
type Grade uint8

const (
	_       Grade = iota
	Healthy       // every group is served by exactly one node
	// The VIPs are served; no action is needed, and only quorate doctor shows the finding.
	Note
	Warning // served, but an operator should investigate
	Broken  // the VIPs are served, but the next failover would not work properly
	Outage  // some clients are not served
	Unsafe  // two hosts may serve the same VIP
)

// gradeTable maps each Grade to its name in `quorate status`, which describes the current state,
// and to its severity in `quorate doctor`, which describes the next failover.
var gradeTable = [...]struct {
	now  string
	next doctor.Severity
}{
	{"grade(0)", 0},
	{"ok", doctor.OK},
	{"ok", doctor.Note},
	{"warning", doctor.Warning},
	{"warning", doctor.Broken},
	{"outage", doctor.Broken},
	{"unsafe", doctor.Broken},
}

// String returns the name of the grade as it appears in text and JSON output.
func (g Grade) String() string { return gradeTable[g].now }

// MarshalText encodes the grade as its name.
func (g Grade) MarshalText() ([]byte, error) { return []byte(g.String()), nil }

// A Finding is a condition that needs an operator's attention. Its code, subject and groups identify
// it. The message and the advice are only for display. The meaning of an ID or a code never changes.
type Finding struct {
	// Stable identifier; docs/findings.md lists all of them.
	ID string `json:"id"`
	// The exact condition, for an id that covers several; otherwise the same as id.
	Code  nodestatus.Code `json:"code"`
	Grade Grade           `json:"grade"` // warning, outage or unsafe
	nodestatus.Subject
	// The affected group; absent unless exactly one group is affected.
	Group string `json:"group,omitempty"`
	// The affected groups. A finding that another node has reported may list only the first.
	Groups []string `json:"groups,omitempty"`
	// The codes of the findings that explain this one. The text output omits a finding that has any.
	CausedBy []nodestatus.Code `json:"caused_by,omitempty"`
	Message  string            `json:"what"`           // human-readable description of the finding
	Advice   string            `json:"do,omitempty"`   // recommended action
	Page     string            `json:"page,omitempty"` // the relevant page of the manual

	// peers names the nodes of a finding that is about several.
	peers []string
	// formerID is the id under which an earlier release of doctor reported the same condition. The
	// doctor's JSON lists the finding under both ids, so that scripts for either release work.
	formerID string
	// inferred marks a finding about another node's groups that lacks the details which only the owner
	// has. The owner's own report replaces it.
	inferred bool
	// blocked lists the VIPs that a host setting makes unreachable.
	blocked []string
	// remedy says how to end an outage at once. linkCauses puts it before the advice.
	remedy string
}

// The codes of the conditions that share an ID. The findings "problem" and "group" also take the codes
// of the problems in the status.
const (
	codeNoQuorum  nodestatus.Code = "no-quorum"  // quorum
	codeNotFormed nodestatus.Code = "not-formed" // quorum
	codeNoLeader  nodestatus.Code = "no-leader"  // quorum

	codeVIPUnknown      nodestatus.Code = "vip-unknown"       // group
	codeNewGroup        nodestatus.Code = "new-group"         // group
	codeNeverOwned      nodestatus.Code = "never-owned"       // group
	codeUnowned         nodestatus.Code = "unowned"           // group
	codeOwnerNotServing nodestatus.Code = "owner-not-serving" // group
	codeWaitingForHook  nodestatus.Code = "waiting-for-hook"  // group
	codeStartFailed     nodestatus.Code = "start-failed"      // group

	codeOwnerFailing nodestatus.Code = "owner-failing" // check
	codeOwnerLowered nodestatus.Code = "owner-lowered" // check: a weighted one fails on the owner

	codeStandbyLowered nodestatus.Code = "standby-lowered" // check: a weighted one fails on a standby

	codeDaemonStopping nodestatus.Code = "daemon-stopping" // daemon

	codeVotersMissing    nodestatus.Code = "voters-missing"    // voters
	codeSuccessorMissing nodestatus.Code = "successor-missing" // voters
)

// unfitCode returns the code of the finding "unfit" for the reason that another node reports.
func unfitCode(reason string) nodestatus.Code { return nodestatus.Code("unfit-" + reason) }

func newFinding(id string, g Grade, msg, advice string) Finding {
	return Finding{ID: id, Code: nodestatus.Code(id), Grade: g, Message: msg, Advice: advice, Page: findingPage(id)}
}

// withCode returns f with a more exact code, unless code is empty.
func (f Finding) withCode(code nodestatus.Code) Finding {
	f.Code = cmp.Or(code, f.Code)
	return f
}

// about returns f with the named node as its subject.
func (f Finding) about(node string) Finding {
	f.Node = node
	return f
}

// formerly returns f with the id under which an earlier release of doctor reported it.
func (f Finding) formerly(id string) Finding {
	f.formerID = id
	return f
}

type findingList []Finding

// add adds a finding that is about no single node.
func (f *findingList) add(id string, g Grade, advice, format string, args ...any) {
	f.addAbout("", id, g, advice, format, args...)
}

// addAbout adds a finding about the named node.
func (f *findingList) addAbout(node, id string, g Grade, advice, format string, args ...any) {
	*f = append(*f, newFinding(id, g, fmt.Sprintf(format, args...), advice).about(node))
}

// verdict returns the grade as a measure of the cluster's current health. Broken means only that the
// next failover would fail, so it counts as Warning.
func (g Grade) verdict() Grade {
	if g == Broken {
		return Warning
	}
	return g
}

// WorstGrade returns the verdict of the most severe finding.
func WorstGrade(all []Finding) Grade {
	g := Healthy
	for _, f := range all {
		g = max(g, f.Grade)
	}
	return g.verdict()
}
