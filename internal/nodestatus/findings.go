package nodestatus

import "github.com/quorate/quorate/internal/finding"

// A Subject is what a finding is about: a node, the path from that node to another, or an interface.
// The zero value stands for the whole cluster.
type Subject struct {
	// The node that the finding is about; absent if it is about no single node.
	Node string `json:"node,omitempty"`
	// The receiving node, if the finding is about a path between nodes.
	To string `json:"to,omitempty"`
	// The network interface that the finding is about.
	Interface string `json:"device,omitempty"`
}

// A Finding is the JSON form of a finding in `quorate status` and on the status page.
type Finding struct {
	// Stable identifier; docs/findings.md lists all of them.
	ID finding.ID `json:"id"`
	// The exact condition, for an id that covers several; otherwise the same as id.
	Code  Code             `json:"code"`
	Grade finding.Severity `json:"grade"` // warning, outage or unsafe
	Subject
	// The affected group; absent unless exactly one group is affected.
	Group string `json:"group,omitempty"`
	// The affected groups. A finding that another node has reported may list only the first.
	Groups []string `json:"groups,omitempty"`
	// The codes of the findings that explain this one. The text output shows a finding that has any only
	// as a consequence.
	CausedBy []Code `json:"caused_by,omitempty"`
	// Human-readable summary of the findings that this one explains; absent if it has a cause itself.
	Consequences []string `json:"consequences,omitempty"`
	Message      string   `json:"what"`           // human-readable description of the finding
	Advice       string   `json:"do,omitempty"`   // recommended action
	Page         string   `json:"page,omitempty"` // the relevant page of the manual
}

// A ReportedFinding is a finding about the cluster or a VIP that only one node can observe, such as
// an address conflict on the owner. That node sends it to the others, so that every node reaches
// the same verdict.
type ReportedFinding struct {
	// ID of the finding; docs/findings.md lists each one.
	ID finding.ID `json:"id"`
	// The exact condition; absent if the reporting node runs a release without codes.
	Code Code `json:"code,omitempty"`
	Subject
	// Severity: warning, broken (the next failover would fail), outage or unsafe. A note only adds details
	// to a finding that the receiver makes itself.
	Grade   string `json:"grade"`
	Message string `json:"what"`         // Human-readable description of the finding.
	Advice  string `json:"do,omitempty"` // Recommended action.
	// First affected group, which the reporting node owns; absent if the finding is about no group.
	Group string `json:"group,omitempty"`
	// Number of affected groups.
	GroupCount int `json:"group_count,omitempty"`
	// Epoch of the first affected group when the finding was made.
	Epoch uint64 `json:"epoch,omitempty"`
	// The reporting node served the first affected group when the finding was made.
	Open bool `json:"open,omitempty"`
	// The first few of the VIPs that a host setting makes unreachable on the reporting node.
	Addresses []string `json:"addresses,omitempty"`
	// The setting makes further VIPs unreachable.
	MoreAddresses bool `json:"more_addresses,omitempty"`
	// The first few of the groups whose before_active hook the reporting node cannot run.
	Unstartable []string `json:"unstartable,omitempty"`
	// The node cannot run the before_active hooks of further groups.
	MoreUnstartable bool `json:"more_unstartable,omitempty"`
	// All hooks that the node cannot run are before_active hooks.
	OnlyStartHooks bool `json:"only_before_active,omitempty"`
	// The first few of the nodes to or from which the reporting node loses packets.
	LossyPeers []string `json:"lossy_peers,omitempty"`
	// In a note about check-failed: interface-down if only tracked interfaces fail.
	FailingCode Code `json:"failing_code,omitempty"`
	// In a note about no-lan: the node is cut off from a LAN now, and does not just wait for it to stay up.
	LostLAN bool `json:"lost_lan,omitempty"`
}

// IsNote reports whether r only adds details to a finding that the receiver makes itself.
func (r ReportedFinding) IsNote() bool { return r.Grade == finding.Note.String() }
