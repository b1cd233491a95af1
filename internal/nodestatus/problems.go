package nodestatus

import "github.com/quorate/quorate/election"

// A Code identifies a kind of problem or finding. Programs branch on codes, and never on messages.
type Code string

// The codes of a node's problems.
const (
	CodeAddressNotRegistered   Code = "address-not-registered" // the cluster has another node address
	CodeBacklogIncomplete      Code = "backlog-incomplete"     // the witness cannot supply the entries that a host lacks
	CodeBGPSessionDown         Code = "bgp-session-down"
	CodeBlocklistNotSaved      Code = "blocklist-not-saved"
	CodeBlocklistNotUpdated    Code = "blocklist-not-updated"
	CodeCertificateExpiring    Code = "certificate-expiring"
	CodeCertificateInvalid     Code = "certificate-invalid"
	CodeCleanupFailed          Code = "cleanup-failed" // addresses of the previous run remain
	CodeConnectionsNotEnded    Code = "connections-not-ended"
	CodeDiskFailed             Code = "disk-failed"
	CodeDuplicateNode          Code = "duplicate-node" // two hosts share a node name or a data_dir
	CodeFenceDetached          Code = "fence-detached"
	CodeFenceUnreadable        Code = "fence-unreadable"
	CodeHTTPDown               Code = "http-down"
	CodeKeyRotationPending     Code = "key-rotation-pending"
	CodeLeaseBoundNotSaved     Code = "lease-bound-not-saved"
	CodeLogIncomplete          Code = "log-incomplete" // the witness has entries that this node lacks
	CodeLoopbackVIP            Code = "loopback-vip"   // a VIP on the loopback interface is misconfigured
	CodeManualVIP              Code = "manual-vip"     // a VIP is configured outside quorate
	CodeNoPeers                Code = "no-peers"       // `peers` lists no other member
	CodeNoSecondAddress        Code = "no-second-address"
	CodeNotOperational         Code = "not-operational"
	CodeReloadIncomplete       Code = "reload-incomplete"
	CodeRemovedGroupNotStopped Code = "removed-group-not-stopped"
	CodeNodeOutdated           Code = "node-outdated" // the member in To is too old to run in the cluster
	CodePathsNotSaved          Code = "paths-not-saved"
	CodeSecretsNotReloaded     Code = "secrets-not-reloaded"
	CodeUnknownName            Code = "unknown-name" // the configuration names a missing node or group
	CodeVIPInTwoClusters       Code = "vip-in-two-clusters"
	CodeWitnessFailing         Code = "witness-failing"
	CodeWitnessNotRegistered   Code = "witness-not-registered"
	CodeWitnessNotSwitched     Code = "witness-not-switched" // the node does not use the witness in its file yet
	CodeWitnessOutdated        Code = "witness-outdated"

	// These problems repeat other fields of the status.
	CodeFormation   Code = "formation"    // Status.Formation
	CodeHostSetting Code = "host-setting" // Status.Settings
	CodeNotApplied  Code = "not-applied"  // Status.UnappliedFile
	CodeNoStandby   Code = "standby"      // VIPStatus.NoStandby
)

// The codes of a group's problem on a node. If the node is ineligible for the group, the code is
// IneligibleCode of the reason.
const (
	CodeAddressClaimed  Code = "address-claimed" // see VIPStatus.Claims
	CodeFailing         Code = "failing"         // see VIPStatus.FailingReasons
	CodeHeldElsewhere   Code = "held-on"
	CodeLeaseRefused    Code = "lease-refused"
	CodeNoVirtualRouter Code = ReasonNoRouter
	CodeOutranked       Code = "outranked"
	CodeQueueTooLong    Code = "queue-too-long"
	CodeRemovalFailed   Code = "removal-failed"
	CodeStartPeriod     Code = "start-period" // an owner-only health check has not passed yet
	CodeUnconfirmed     Code = "without-proof"
)

// CodeInterfaceDown is the VIPStatus.FailingCode if tracked interfaces are down, and no health check
// fails. The other values are results of IneligibleCode.
const CodeInterfaceDown Code = "interface-down"

// CodeNoMajority is the MemberStatus.UnableCode of a node that exchanges UDP with too few voters.
const CodeNoMajority Code = "no-majority"

// The codes of what an owner waits for before it brings up the VIPs.
const (
	CodeOtherStopping Code = "other-stopping" // the service stops on another node
	CodeOwnerStopping Code = "owner-stopping"
	CodeOwnerStarting Code = "owner-starting"
)

// IneligibleCode returns the code for a reason that makes a node ineligible for a group.
func IneligibleCode(reason election.Unfit) Code { return Code(reason.String()) }

// A Problem is a persistent error of the reporting node that an operator must fix.
type Problem struct {
	Code Code `json:"code"` // Kind of the problem, such as disk-failed.
	// The group that the problem is about; absent if it is about no single group.
	Group string `json:"group,omitempty"`
	// With the code manual-vip, the VIP if the fence blocks it on this host.
	Address string `json:"address,omitempty"`
	// The node to which a connection fails, if that is the problem.
	To      string `json:"to,omitempty"`
	Message string `json:"what"`         // Human-readable description of the problem.
	Hint    string `json:"do,omitempty"` // How to fix the problem, unless the description says so.
}

// RepeatsField reports whether the problem only repeats another field of the status. Such problems
// exist because scripts read .problems and alert rules read quorate_problems.
func (p Problem) RepeatsField() bool {
	return p.Code == CodeFormation || p.Code == CodeHostSetting || p.Code == CodeNotApplied || p.Code == CodeNoStandby
}

// AppendProblems adds problems to the status. It keeps Problems and ProblemDetails in step.
func (s *Status) AppendProblems(problems ...Problem) {
	for _, p := range problems {
		s.Problems = append(s.Problems, p.Message)
		s.ProblemDetails = append(s.ProblemDetails, p)
	}
}

// AddProblem adds a problem with the given code for each message.
func (s *Status) AddProblem(code Code, messages ...string) {
	for _, message := range messages {
		s.AppendProblems(Problem{Code: code, Message: message})
	}
}

// A RestartProblem says why a running daemon would not come back after a restart.
type RestartProblem struct {
	// Human-readable cause, which quotes none of the node's files.
	Cause string `json:"cause"`
	// The underlying error, if any.
	Detail string `json:"detail,omitempty"`
	// What to do on that node.
	Repair string `json:"repair"`
	// The daemon would start, but without some of its votes or log entries, which can cause a split brain.
	LosesState bool `json:"loses_state,omitempty"`
	// A file has changed within the last seconds, and may still be being written.
	Unsettled bool `json:"unsettled,omitempty"`
}
