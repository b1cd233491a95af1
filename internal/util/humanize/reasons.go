package humanize

// reasons describes each reason for which a group changes owner or a node releases it. The keys
// appear in logs, events, metrics, hooks and the API, so they must never change.
var reasons = map[string]string{
	// Reasons for a change of owner.
	"first":        "the group had no owner",
	"owner-lost":   "no majority heard the owner for a lease",
	"not-open":     "the owner got no lease in time",
	"owner-unfit":  "the owner could not hold it",
	"check-failed": "the owner failed a check",
	"all-fail":     "every node failed a check, so nobody may hold it",
	"restore":      "a node passed its checks again",
	"move":         "an operator asked for it",
	"drain":        "the owner was drained",
	"shutdown":     "the owner was stopped",
	"owner-gone":   "the owner was removed from the cluster",
	"document":     "its addresses or devices changed, or the owner's priority became 0",
	"preempt":      "a better node took it",
	"apart":        "it is to be apart from another group",
	"together":     "it is to be with another group",
	"no-lan":       "the owner did not reach the LAN of its addresses, and another node did",

	// Reasons why a node released a group or cannot hold it.
	"lease-expired":     "no majority confirmed the lease in time",
	"daemon-restarted":  "the daemon was restarted",
	"device-changed":    "a device of its addresses changed",
	"no-device":         "there is no device for one of its addresses",
	"no-carrier":        "the device is down or has no carrier",
	"address-conflict":  "another host answers for an address of it",
	"released-by-hand":  "an operator released it",
	"kernel-refused":    "the kernel refused an address of it, or the fence",
	"clock-slewed":      "the clock was being slewed",
	"address-by-hand":   "an address of it stands on the host, put there by somebody else",
	"group-deleted":     "the group is no longer in the configuration",
	"no-virtual-router": "no VRRP adverts can be sent for it",
	"listening":         "the node first listens whether a VRRP router outside is active",
	"starting":          "the daemon has only started",
	"stale":             "the node learned of a newer assignment that it has not applied yet",

	// Reasons for a state change of a virtual router (with election: vrrp).
	"startup":    "the router started",
	"link-up":    "the device can carry adverts again",
	"link-down":  "the device can carry no adverts",
	"silence":    "no active router was heard any more",
	"released":   "the active router let go",
	"outranked":  "a router with a better claim is active",
	"backup":     "another router is active",
	"initialize": "the router is not started, or its device carries no adverts",
}

// DescribeReason returns the description of a reason, or "" if this version does not know the name.
func DescribeReason(name string) string { return reasons[name] }
