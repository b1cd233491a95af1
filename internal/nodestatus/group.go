package nodestatus

import (
	"net/netip"
	"time"
)

// VIPStatus describes one group in a Status.
type VIPStatus struct {
	Name string `json:"name"` // Name of the group.
	// Part of the cluster configuration that defines the group; see quorate apply --part.
	Part      string   `json:"part,omitempty"`
	Addresses []string `json:"addresses"` // VIPs, with prefix lengths.
	Owner     string   `json:"owner"`     // Name of the owner; empty if there is none.
	Epoch     uint64   `json:"epoch"`     // Log index of the entry that assigned the owner.
	// Why the group has this owner; see docs/reasons.md for the reasons.
	Reason string `json:"reason,omitempty"`
	// When the owner was assigned, by the clock of the leader at that time; absent if no longer
	// known.
	Since time.Time `json:"since,omitzero"`
	// The time since this node applied the assignment, on its monotonic clock. Only the daemon has it.
	AssignedFor time.Duration `json:"-"`
	// This node is the owner, and was assigned after its daemon started. Only the daemon has it.
	TakenOverHere bool `json:"-"`
	// Set after four failovers in five minutes, until the group has stayed on one node for two minutes;
	// absent with election: vrrp.
	Flapping *Flapping `json:"flapping,omitempty"`
	// Set if the group belongs together with others, and they have settled on different nodes. All groups of
	// such a set have the same value, the name of the first.
	SplitSet string `json:"split_set,omitempty"`
	// When the outage began, by the clock of the reporting node; absent if the VIPs are not down, or
	// if this node did not see the outage begin.
	DownSince time.Time `json:"down_since,omitzero"`
	// The source of DownSince, which only the daemon has. The core cannot read the wall clock.
	DownFor time.Duration `json:"-"`
	// State on the reporting node: active (serves the group), backup, waiting (is the owner but has
	// no lease yet, or waits for a hook), yielded (is the owner but an external VRRP router outranks
	// it), unowned or fault.
	State GroupState `json:"state"`
	Open  bool       `json:"open"` // Some node reports that it serves the group.
	// This node cannot tell whether the group is served. The owner's reports do not arrive here, but a
	// majority of the voters reaches the owner, and no node reports that the group is down.
	PresumedOpen bool `json:"presumed_open,omitempty"`
	// This node has only just learned of the group, and its first owner is about to serve it.
	New bool `json:"new,omitempty"`
	// The owner has just changed, and the new owner is about to serve the group.
	Moving bool `json:"moving,omitempty"`
	Held   bool `json:"held"` // The VIPs are, or may be, on this host.
	// The group is held without a quorum (on_quorum_loss: hold), so another node may serve it too.
	Unconfirmed bool `json:"without_proof"`
	// A health check or tracked interface of weight 0 fails on this node, or a health check has no
	// result yet.
	Failing bool `json:"failing"`
	// The health checks and tracked interfaces that cause the "failing" field to be true.
	FailingReasons []string `json:"failing_why,omitempty"`
	// Kind of the most important of those reasons, such as check-failed, interface-down or no-lan.
	FailingCode Code `json:"failing_code,omitempty"`
	// A health check of weight 0, without selects_role or owner_only, has failed on this node ever since
	// the daemon started.
	NeverPassed bool `json:"never_passed,omitempty"`
	// The owner holds the VIPs although a health check or tracked interface of weight 0 fails there.
	OwnerFailing bool `json:"owner_failing,omitempty"`
	// The health checks with selects_role that fail on this standby node. That is normal, so they
	// do not count as failing.
	OtherRole []string `json:"other_role,omitempty"`
	// Amount that the weighted health checks and tracked interfaces add to the priority on this
	// node.
	Adjust int `json:"adjust"`
	// The weighted health checks and tracked interfaces that fail on this node.
	FailingWeighted []string `json:"lowered,omitempty"`
	// Nodes on which a weighted health check or tracked interface has failed for five seconds, although all of
	// them have once passed on all possible owners at the same time. That is a fault, and not another role.
	WeightedFaultOn []string `json:"weighted_fault_on,omitempty"`
	// The sources of FailingReasons and FailingWeighted, which only the daemon has; see SetFailures.
	Failures, WeightedFailures []Failure `json:"-"`
	// The group has an owner, and no other node could take it over now.
	NoStandby bool `json:"alone,omitempty"`
	// What happens if the owner fails or is stopped now; absent if the group has no owner, and with
	// election: vrrp.
	Forecast *Forecast `json:"forecast,omitempty"`
	// What an operator can do to bring up a group that is down, apart from repairing a node.
	Remedy string `json:"remedy,omitempty"`
	// Why no node can take the group; absent unless the group has no owner.
	Obstacles *Obstacles `json:"obstacles,omitempty"`
	// Nodes that cannot reach the LAN of the VIPs.
	NoLAN []string `json:"no_lan,omitempty"`
	// This node has evidence that it is cut off from that LAN now. Only the daemon has it.
	LostLAN bool `json:"-"`
	// Nodes that probe the VIPs on the LAN as a client would and get no reply from one of them,
	// although they can exchange frames with the owner on that LAN.
	Unanswered []string `json:"unanswered,omitempty"`
	// Nodes on which one of the VIPs was added outside quorate; the fence keeps them from serving
	// it.
	ManuallyAddedOn []string `json:"by_hand,omitempty"`
	// Time left on this node's lease; 0 if it has none.
	LeaseRemainingMS float64 `json:"lease_remaining_ms"`
	// Maximum time for which another node may still serve the group, according to the leases that
	// this node has confirmed as a voter.
	LeaseRecordMS float64 `json:"noted_ms,omitempty"`
	// Connections that remain on this host after a planned move (keep_connections); absent if there
	// are none. The current owner forwards their packets here, so two hosts serve clients.
	OldConnections *OldConnections `json:"old_connections,omitempty"`
	// Number of such connections that this node has reset since its daemon started, because it
	// could not keep them any longer.
	OldConnectionsReset int `json:"old_connections_reset,omitempty"`
	// Claims of other hosts to the VIPs while this node holds them.
	Claims []ClaimStatus `json:"claims,omitempty"`
	// A VIP that another host uses, which keeps this node from serving the group.
	Conflict *TakenStatus `json:"taken,omitempty"`
	// Number of times that an address, route or rule was missing on this host while the group was
	// held, and was reinstalled.
	Repairs int `json:"mended,omitempty"`
	// Why the group's active hook failed on its owner; absent if it succeeded or has not finished.
	HookFailure string `json:"hook_failed,omitempty"`
	// The nodes on which the group's backup or fault hook has failed. The service may still be running
	// there.
	StopHookFailures []StopHookFailure `json:"stop_hooks_failed,omitempty"`
	// The failure for which this node last asked for the group back after a planned move; absent once the
	// service has stopped in another such move.
	ReturnCause *StopHookFailure `json:"return_cause,omitempty"`
	// Set if the group stays on a node that is drained or has priority 0, because a service failed to stop
	// there: drained or priority-0.
	KeptDespite string `json:"kept_despite,omitempty"`
	// Why the last hook failed on this node, if that was a backup or fault hook with no service to stop.
	HarmlessHookError string `json:"harmless_hook_error,omitempty"`
	// State of the service that the group's hooks start and stop on this node: stopped, starting,
	// running, stopping or failed. It is absent if the group has no hooks, and on the owner of a group
	// that has no start hook.
	Service ServiceState `json:"service,omitempty"`
	// The hook that is running on this node, or is about to.
	PendingHook string `json:"pending_hook,omitempty"`
	// The group has a before_active hook, so its VIPs are down in each takeover until that succeeds.
	BeforeActive bool `json:"before_active,omitempty"`
	// The before_active hook has failed on the owner, which waits before it retries.
	StartFailed bool `json:"start_failed,omitempty"`
	// Why the before_active hook failed when it last ran on this node; absent if it succeeded, or if
	// the group has been assigned to this node again since.
	StartError string `json:"start_error,omitempty"`
	// Time until this node tries again to start the service, which has failed. It is absent if the group
	// belongs to another node, or has no start hook.
	RetryInMS float64 `json:"retry_in_ms,omitempty"`
	// Human-readable description of the hook that the owner waits for before it brings up the VIPs.
	WaitingFor string `json:"waiting_for,omitempty"`
	// Kind of that wait: other-stopping, owner-stopping or owner-starting.
	WaitingCode Code `json:"waiting_code,omitempty"`
	// Time for which this node, the owner, still listens for an external VRRP router before it brings up the VIPs.
	ListeningMS float64 `json:"listening_ms,omitempty"`
	// Human-readable problem of the group on this node.
	Problem string `json:"problem,omitempty"`
	// Kind of that problem, such as no-carrier.
	ProblemCode Code `json:"problem_code,omitempty"`
	// An interface of the group that is down or has no carrier on this node.
	DownInterface string `json:"down_interface,omitempty"`
	// VRRP state; absent if the group sends no adverts.
	VRRP *VRRPStatus `json:"vrrp,omitempty"`
	// Set to bgp if the group is routed rather than on a LAN. In that case a second host with the
	// same VIPs cannot be detected.
	Announce string `json:"announce,omitempty"`
	// In shadow mode, the host that actually holds the group; absent if none was observed.
	ActualHolder string `json:"really,omitempty"`
}

// Addrs returns the group's VIPs without their prefix lengths.
func (v *VIPStatus) Addrs() (out []netip.Addr) {
	for _, text := range v.Addresses {
		if p, err := netip.ParsePrefix(text); err == nil {
			out = append(out, p.Addr())
		}
	}
	return out
}

// Obstacles says what keeps all nodes from a group.
type Obstacles struct {
	Reason string `json:"what"` // Human-readable reasons of the first few nodes.
	Advice string `json:"do"`   // How to remove them.
}

// OldConnections describes the connections that remain on the previous owner of a group, to which
// the new owner forwards their packets.
type OldConnections struct {
	Count int `json:"count"` // Number of connections at the last poll.
	// Time until the remaining connections are reset and this host retains nothing of the group.
	EndsInMS float64 `json:"ends_in_ms"`
}

// ClaimStatus summarizes the ARP packets and Neighbor Advertisements in which other hosts claimed
// one VIP.
type ClaimStatus struct {
	Address   string  `json:"address"`     // The claimed VIP.
	MAC       string  `json:"mac"`         // MAC address of the host that claimed it last.
	Count     int     `json:"count"`       // Number of claims.
	LastAgoMS float64 `json:"last_ago_ms"` // Time since the last claim.
	// Interface on which the last claim was received.
	Interface string `json:"device,omitempty"`
	// Set if the host is a VRRP router whose settings do not match those of the group.
	Router *RouterMismatch `json:"router,omitempty"`
}

// A RouterMismatch is a setting because of which an external VRRP router and this node are both Active.
type RouterMismatch struct {
	Address string `json:"address"` // Source address of the router's adverts.
	Field   string `json:"field"`   // The setting, as `quorate vrrp` names it.
	Local   string `json:"local"`   // Its value on this node.
	Remote  string `json:"remote"`  // Its value on the router.
	Advice  string `json:"advice"`  // How to remove the mismatch.
}

// MaxClaimAgeMS is how long after the last claim to a VIP the conflict counts as ongoing.
const MaxClaimAgeMS = 60_000

// IsRecent reports whether the conflict is still to be reported as a problem.
func (c ClaimStatus) IsRecent() bool { return c.LastAgoMS < MaxClaimAgeMS }

// TakenStatus describes an address conflict: a VIP that another host uses.
type TakenStatus struct {
	Address string `json:"address"` // The VIP that another host uses.
	MAC     string `json:"mac"`     // MAC address of that host.
}

// VRRPStatus describes a group as external VRRP routers see it.
type VRRPStatus struct {
	ID       uint8  `json:"id"`       // Virtual router ID.
	State    string `json:"state"`    // VRRP state: Active, Backup or Initialize.
	Priority uint8  `json:"priority"` // Priority in the adverts.
	// Virtual routers, one per address family on each interface that carries adverts.
	Routers []RouterStatus `json:"routers,omitempty"`
}

// RouterStatus describes one virtual router of a group on this host.
type RouterStatus struct {
	Link     string `json:"link"`     // Name of the interface.
	Family   string `json:"family"`   // Address family: ipv4 or ipv6.
	VRID     uint8  `json:"vrid"`     // Virtual router ID.
	State    string `json:"state"`    // VRRP state: Active, Backup or Initialize.
	Priority uint8  `json:"priority"` // Priority in the adverts.
	// Source address of the adverts; absent if none can be sent.
	Source string `json:"source,omitempty"`
	// The external router that outranks this one.
	Outranked *RivalStatus `json:"outranked,omitempty"`
	// This node serves the VIPs although an external VRRP router outranks it, so two hosts serve
	// them.
	Alarm bool `json:"alarm"`
}

// RivalStatus describes an external router that outranks a virtual router of a group.
type RivalStatus struct {
	From     string `json:"from"`     // Address of the router.
	Priority uint8  `json:"priority"` // Priority in its adverts.
}
