// Package feature lists what each cluster format version, or level, enables. Code asks for a feature
// by name and never compares a level with a number:
//
//	if feature.HookFailures.In(state.Level) {
//
// fsm.Level explains how the nodes agree on a level. The value of a released gate never changes.
package feature

import "errors"

// ErrLevelTooLow is wrapped by the error for a request that needs a feature above the cluster's level.
var ErrLevelTooLow = errors.New("upgrade every node first")

// A Gate is the level that introduced a feature.
type Gate uint8

// Level 1.
const (
	VersionedSnapshots  Gate = 1 // a snapshot starts with its level
	StrictValidation    Gate = 1 // a configuration has a bounded lease and no control characters in names
	VersionCheck        Gate = 1 // a joining node must support the cluster's level
	ExtendedHello       Gate = 1 // Stance, Voters and Removed in election.Hello
	KeyRotation         Gate = 1 // rotation of the cluster key
	CompactRenewals     Gate = 1 // a digest replaces the group list for a peer that has cached the list
	LANReports          Gate = 1 // renewals list the LANs that the node reaches
	RaftViewReports     Gate = 1 // renewals have the node's Raft role and term
	ManualAddressReason Gate = 1 // election.UnfitManualAddress
)

// Level 4.
const (
	BGP              Gate = 4 // announce: bgp
	UnconfirmedHolds Gate = 4 // fsm.State.HeldOn, and Proven in renewals
	NoLANReason      Gate = 4 // election.UnfitNoLAN
	ListOnRequest    Gate = 4 // a peer that lacks a group list asks for it
	// With LargeClusters, renewals summarize the non-voters instead of listing every node, and two
	// nodes that neither vote nor own a group exchange no renewals.
	LargeClusters Gate = 4
)

// Level 5.
const (
	ConfigParts     Gate = 5 // fsm.Document.Part
	SharedLinkLocal Gate = 5 // groups on different links share a link-local address, and LAN IDs tell the links apart
	HostlessURLs    Gate = 5 // an HTTP health check without a host uses the node address
	PagedReports    Gate = 5 // LANs and advert sources that do not fit into one renewal are sent in rotation
	RemovalRecheck  Gate = 5 // fsm.Retire.Running: on_quorum_loss: hold is checked again when a removal is applied
)

// Level 6.
const (
	KeepConnections    Gate = 6 // keep_connections, and Relays in renewals
	FailedCheckReports Gate = 6 // fsm.Report.Failed
)

// Level 7.
const (
	KeepOnFailover       Gate = 7 // keep_connections_on_failover, and KeepsConnections in renewals
	CheckModes           Gate = 7 // selects_role and owner_only
	HookRetries          Gate = 7 // retries for hooks
	HookFailures         Gate = 7 // fsm.Report.Hooks
	LapseCauses          Gate = 7 // fsm.Report.Lapsed, and Cause in fsm.Report.Reopened
	UnknownOutageStart   Gate = 7 // fsm.Assign.StartUnknown
	NoAdvertSourceReason Gate = 7 // election.UnfitNoAdvertSource
	LinkCounters         Gate = 7 // Links in renewals
	VIPMessages          Gate = 7 // datagrams about unanswered VIPs and suspect LANs
	FindingReports       Gate = 7 // datagrams with a node's findings
)

// Level 8.
const (
	BeforeActiveHook   Gate = 8 // the before_active hook
	HookRerun          Gate = 8 // rerun for hooks, and the request to a node to run a hook again
	KeepChildren       Gate = 8 // keep_children
	PermanentAddresses Gate = 8 // a VIP that is installed without a lifetime
	StopFailures       Gate = 8 // fsm.Report.NodeHooks: the failures of backup and fault hooks
	HealthEvents       Gate = 8 // fsm.Report.HealthChanges
	MeasuredOutages    Gate = 8 // ServedUntil in releases, from which the next owner measures the outage
	CheckTrends        Gate = 8 // election.CheckTrend
	RoleReports        Gate = 8 // renewals report OtherRole separately from the reason for being ineligible
	HeavyLoss          Gate = 8 // election.Health.HeavyLoss
	NodeReplacement    Gate = 8 // KeepDrain and AwaitSuccessor in fsm.Retire
	// With HandoverByContact, a leader hands over to a voter with better contacts. A witness of an
	// earlier release would hand the leadership straight back.
	HandoverByContact Gate = 8
	// With IPFilter, the fence's nftables tables filter IP packets too. At a lower level, a node can
	// be downgraded to a release that would leave that table behind; see fence.Fence.EnableIPFilter.
	IPFilter Gate = 8
	// VotePriorities needs a gate because a leader of an earlier release would promote every demoted
	// node again.
	VotePriorities Gate = 8
)

// Level 9.
const (
	// With SingleVoter, vote priorities can leave fewer than three voters. A leader of an earlier
	// release would promote a second voter of low priority again, and does not know fsm.VoteNone.
	SingleVoter Gate = 9
)

// Level 10.
const (
	AdvertInterface Gate = 10 // vrrp.interface
	// With StayingMajority, nodes of low vote priority give up their votes until the other voters are
	// a majority. Nodes of an earlier release would disagree on whether the votes are at rest.
	StayingMajority Gate = 10
)

// Level 11.
const (
	SyncTimes Gate = 11 // election.RaftView.SyncTime
	// With WitnessBacklog, every host can fetch the entries that it lacks from a shared witness. A node
	// stores and fetches them at any level, but relies on another node to do so only from this one.
	WitnessBacklog Gate = 11
	FullWeights    Gate = 11 // fsm.Report.FullWeights, and selects_role with a weight
	ReleaseReasons Gate = 11 // fsm.Report.Released
	DaemonStopHook Gate = 11 // the hook named stop
)

// Level 12.
const (
	// With CappedOutages, the new owner's report limits fsm.Event.Before, which comes from wall clocks. A node
	// of an earlier release would compute another history.
	CappedOutages Gate = 12
)

// In reports whether a cluster or a node at the given level has the feature.
func (g Gate) In(level uint8) bool {
	if level == 2 || level == 3 { // never released, and equivalent to level 4
		level = 4
	}
	return level >= g.Level()
}

// Level returns the first released level that has the feature.
func (g Gate) Level() uint8 { return uint8(g) }
