package nodestatus

import (
	"cmp"

	"github.com/quorate/quorate/internal/eligibility"
)

// reasons describes each reason for which a group changes owner or a node releases it. The keys
// appear in logs, events, metrics, hooks and the API, so they must never change.
var reasons = map[string]string{
	// Reasons for a change of owner.
	"first":        "the group had no owner",
	"owner-lost":   "the owner was unreachable from a majority for a full lease",
	"not-open":     "the owner did not obtain a lease in time",
	"owner-unfit":  "the owner could not hold the group",
	"check-failed": "a health check failed on the owner",
	"all-fail":     "a health check failed on every node",
	"restore":      "a node passed its health checks again",
	"move":         "an operator moved the group",
	"drain":        "the owner was drained",
	"shutdown":     "the owner was stopped",
	"owner-gone":   "the owner was removed from the cluster",
	"document":     "the group's addresses or interfaces changed, or the owner's priority became 0",
	"preempt":      "a preferred node took over",
	"apart":        "the group must be kept apart from another group",
	"together":     "the group must stay together with another group",
	"no-lan":       "the owner could not reach the LAN of the VIPs, and another node could",
	"start-failed": "the before_active hook failed on the owner",
	"stop-failed":  "the service failed to stop in a planned move, so the group returned",

	// Reasons why a node released a group. Package eligibility has those why a node cannot hold one.
	"lease-expired":     "no majority confirmed the lease in time",
	"daemon-restarted":  "the daemon was restarted",
	"service-restarted": "the service had failed, and was started again in place",
	"device-changed":    "the interface of a VIP changed",
	"group-deleted":     "the group is no longer in the configuration",
	"no-virtual-router": "VRRP adverts cannot be sent for the group",
	"listening":         "the node is first listening for an active external VRRP router",
	"starting":          "the daemon has just started",
	"stale":             "the node learned of a newer assignment that it has not applied yet",

	// Reasons for a state change of a virtual router (with election: vrrp).
	"startup":       "the router started",
	"link-up":       "the interface can send adverts again",
	"link-down":     "the interface cannot send adverts",
	"silence":       "the active router stopped advertising",
	"released":      "the active router resigned",
	ReasonOutranked: "a higher-priority router is active",
	"backup":        "another router is active",
	"initialize":    "the router has not started, or its interface cannot send adverts",
}

// DescribeReason returns the description of a reason, or "" if this version does not know the name.
func DescribeReason(name string) string { return cmp.Or(reasons[name], eligibility.Summary(name)) }
