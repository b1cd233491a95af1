package diagnose

import (
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// Renewals tell every node that a peer is ineligible or cannot vote, but only that peer knows which
// health check fails, or what is wrong with its disk. The peer sends these details as notes, which
// complete the findings that the other nodes make themselves.

const (
	diskAdvice = "free up space on the disk that holds data_dir on %s, or repair that disk"
	// WitnessDiskAdvice is the same advice for a shared witness, which has no data_dir.
	WitnessDiskAdvice = "free up space on the disk of the witness, or repair that disk"
	// roleAdvice follows the repair of a standby whose health check may select a role; see maySelectRole.
	// It names owner_only too, because selects_role would keep a service that a hook starts from failing over.
	roleAdvice = "The check has never passed there. If it follows a role that another tool assigns, such as a database's " +
		"primary, set selects_role; if a hook starts the service on the owner, set owner_only"
	// maxDetails limits the different causes that one note names.
	maxDetails = 3
)

// detailsToReport returns this node's notes for its peers.
func detailsToReport(s nodestatus.Status) (notes []nodestatus.ReportedFinding) {
	if self := findMember(s, s.Node); self.UnableCode == nodestatus.CodeDiskFailed {
		notes = append(notes, DiskNote(self.UnableReason))
	}
	byReason := map[nodestatus.Code][]*nodestatus.VIPStatus{}
	for i := range s.VIPs {
		v := &s.VIPs[i]
		if reason := reportedReason(v); v.Owner != s.Node && peersNeedDetails(v, reason) {
			byReason[reason] = append(byReason[reason], v)
		}
	}
	for _, reason := range slices.Sorted(maps.Keys(byReason)) {
		note := ineligibilityNote(s.NodeInterface, reason, byReason[reason])
		if slices.ContainsFunc(byReason[reason], func(v *nodestatus.VIPStatus) bool { return maySelectRole(s, v) }) {
			note.Advice = roleAdvice
		}
		notes = append(notes, note)
	}
	return append(notes, weightedFaultNotes(s)...)
}

// maySelectRole reports whether a health check has never passed on this node, a standby, while the owner
// is healthy. A script that passes only on a database's primary looks like that, and so does a service that
// is down since the start.
func maySelectRole(s nodestatus.Status, v *nodestatus.VIPStatus) bool {
	hasHealthyOwner := v.IsServed() && !v.OwnerFailing
	return v.NeverPassed && v.FailingCode == codeCheckFailed && v.Owner != s.Node && hasHealthyOwner
}

// peersNeedDetails reports whether the peers show why this node is ineligible for the group. A role
// check fails on every healthy replica, so its error matters only while the group has no owner.
func peersNeedDetails(v *nodestatus.VIPStatus, reason nodestatus.Code) bool {
	failsRoleCheck := reason == nodestatus.IneligibleCode(election.UnfitRoleCheckFailed)
	return isFaultCode(reason) || failsRoleCheck && v.Owner == ""
}

// DiskNote returns the note with which a voter tells its peers the error of its disk.
func DiskNote(diskError string) nodestatus.ReportedFinding {
	return encodeReported(newFinding(finding.NodeUnable, finding.Note, diskError, ""))
}

// reportedReason returns the reason that this node's renewals give for a group with a problem.
func reportedReason(v *nodestatus.VIPStatus) nodestatus.Code {
	switch {
	case v.ProblemCode != nodestatus.CodeFailing:
		return v.ProblemCode
	case v.FailingCode == nodestatus.CodeInterfaceDown:
		return codeCheckFailed
	}
	return v.FailingCode
}

// ineligibilityNote returns the note that tells the peers why this node is ineligible for the
// groups, all for the same reason.
//
// The note can name only one interface that is down. It prefers one that is neither nodeInterface,
// which may be nil, nor a VLAN on it, because the peers would otherwise blame everything on the
// loss of the node's own interface.
func ineligibilityNote(
	nodeInterface *nodestatus.InterfaceStatus, reason nodestatus.Code, groups []*nodestatus.VIPStatus,
) nodestatus.ReportedFinding {
	note := nodestatus.ReportedFinding{ID: finding.Unfit, Code: unfitCode(string(reason)), Grade: finding.Note.String()}
	var texts []string
	onlyInterfaces := reason == codeCheckFailed
	for _, v := range groups {
		text := strings.TrimPrefix(v.WithoutOutput().Problem, string(reason)+": ")
		if len(texts) < maxDetails && !slices.Contains(texts, text) {
			texts = append(texts, text)
		}
		note.LostLAN = note.LostLAN || v.LostLAN
		onlyInterfaces = onlyInterfaces && v.FailingCode == nodestatus.CodeInterfaceDown
		if note.Interface == "" || nodeInterface != nil && isOrIsVLANOf(note.Interface, nodeInterface.Name) {
			note.Interface = v.DownInterface
		}
	}
	if onlyInterfaces {
		note.FailingCode = nodestatus.CodeInterfaceDown
	}
	note.Message = strings.Join(texts, "; ")
	return note
}

// isFaultCode reports whether code names a fault that makes a node ineligible.
func isFaultCode(code nodestatus.Code) bool { return eligibility.Named(string(code)).IsFault() }

// repairAdvice says how to repair a node with a fault of the given kind. It returns "" if the kind does
// not tell.
func repairAdvice(kind nodestatus.Code, node string, usesBGP bool) string {
	switch {
	case kind == nodestatus.CodeInterfaceDown:
		return eligibility.Of(election.UnfitNoCarrier).Repair(node)
	case kind == codeLacksLAN && usesBGP:
		return "restore the BGP sessions of " + node
	}
	return eligibility.Named(string(kind)).Repair(node)
}

// findDetails returns the note that m has sent for the finding with the given code.
func findDetails(m nodestatus.MemberStatus, code nodestatus.Code) (nodestatus.ReportedFinding, bool) {
	return slicesx.Find(m.Findings, func(r nodestatus.ReportedFinding) bool { return r.IsNote() && r.Code == code })
}
