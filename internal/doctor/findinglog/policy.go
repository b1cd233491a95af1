package findinglog

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// How long a finding must last before it is logged.
const (
	outageDelay  = 1500 * time.Millisecond // longer than a failover
	warningDelay = 10 * time.Second        // longer than the restart of a node
	routineDelay = time.Minute             // for routineCodes
)

// routineCodes are the conditions that normal starts and planned moves pass through, and that take
// as long as the hooks or the number of groups require.
var routineCodes = []nodestatus.Code{
	nodestatus.Code(finding.Joining), nodestatus.Code(finding.Versions),
	diagnose.CodeNewGroup, diagnose.CodeNeverOwned, diagnose.CodeWaitingForHook, nodestatus.CodeStartPeriod,
	nodestatus.CodeOtherStopping, nodestatus.CodeOwnerStopping, nodestatus.CodeOwnerStarting,
}

func beginDelay(f diagnose.Finding) time.Duration {
	switch {
	case slices.Contains(routineCodes, f.Code):
		return routineDelay
	case f.Severity >= finding.Outage:
		return outageDelay
	}
	return warningDelay
}

// A coverage says what the code that detects a condition logs about it.
type coverage uint8

const (
	nothing coverage = iota
	beginning
	beginningAndEnd
)

// sourceCoverage lists the conditions that the affected node logs as soon as it detects them.
var sourceCoverage = map[nodestatus.Code]coverage{
	// core.NodeState.SetProblem logs these.
	nodestatus.CodeAddressNotRegistered:   beginningAndEnd,
	nodestatus.CodeBlocklistNotSaved:      beginningAndEnd,
	nodestatus.CodeBlocklistNotUpdated:    beginningAndEnd,
	nodestatus.CodeCleanupFailed:          beginningAndEnd,
	nodestatus.CodeRemovedGroupNotStopped: beginningAndEnd,
	nodestatus.CodeConnectionsNotEnded:    beginningAndEnd,
	nodestatus.CodeDiskFailed:             beginningAndEnd,
	nodestatus.CodeFenceDetached:          beginningAndEnd,
	nodestatus.CodeLeaseBoundNotSaved:     beginningAndEnd,

	nodestatus.CodeBGPSessionDown: beginningAndEnd,
	nodestatus.CodeOutranked:      beginningAndEnd,
	nodestatus.CodeUnconfirmed:    beginningAndEnd,

	nodestatus.CodeDuplicateNode:      beginning,
	nodestatus.CodeHTTPDown:           beginning,
	nodestatus.CodeManualVIP:          beginning,
	nodestatus.CodeNoSecondAddress:    beginning,
	nodestatus.CodeNotApplied:         beginning,
	nodestatus.CodeNoVirtualRouter:    beginning,
	nodestatus.CodeQueueTooLong:       beginning,
	nodestatus.CodeReloadIncomplete:   beginning,
	nodestatus.CodeRemovalFailed:      beginning,
	nodestatus.CodeSecretsNotReloaded: beginning,
	nodestatus.CodeVIPInTwoClusters:   beginning,

	nodestatus.Code(finding.DuplicateAddress): beginning,
	nodestatus.Code(finding.Fence):            beginning,
	nodestatus.Code(finding.HookFailed):       beginning,
	nodestatus.Code(finding.Removed):          beginning,
	nodestatus.Code(finding.StopHookFailed):   beginning,
}

// loggedAtSource returns what this node's log has about f already.
func loggedAtSource(s *nodestatus.Status, f diagnose.Finding) coverage {
	if f.Code == diagnose.CodeNoQuorum && s.State == nodestatus.NodeRunning {
		return beginningAndEnd // as "lost quorum" and "quorum restored"
	}
	reportedByPeer := slices.ContainsFunc(s.Members, func(m nodestatus.MemberStatus) bool {
		return slices.ContainsFunc(m.Findings, func(r nodestatus.ReportedFinding) bool { return r.ID == f.ID })
	})
	if f.Node == s.Node || f.Node == "" && !reportedByPeer {
		return sourceCoverage[f.Code]
	}
	return nothing
}
