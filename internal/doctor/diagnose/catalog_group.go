package diagnose

import "github.com/quorate/quorate/internal/finding"

// groupCatalog describes the findings about groups, their health checks and their hooks.
var groupCatalog = map[finding.ID]catalogEntry{
	finding.Check: {
		cause: "A health check fails, a tracked interface is down, or the node cannot reach the VIPs' " +
			"LAN or send VRRP adverts. The message says which.",
		impact: "the service behind the VIP may be unavailable",
		fix:    "fix the service or the health check. `quorate explain GROUP` shows the effect on the group",
		topic:  "health-checks.md",
	},
	finding.Group: {
		cause: "A group's VIPs are down, or its owner reports a problem with the group. With a `before_active` " +
			"hook, the VIPs are down in every takeover until that hook has succeeded.",
		impact: "clients may not be able to reach the group's VIPs",
		advice: "run `quorate explain GROUP` to see why",
		topic:  "troubleshooting.md",
	},
	finding.HookFailed: {
		cause:  "The `active` hook of a group failed or timed out on the owner, and has not succeeded since.",
		impact: "clients are not served if the hook starts the service or attaches the VIP in a cloud",
		fix: "see the hook's output in `journalctl -u quorate` on the owner, fix the cause, and run `quorate rerun " +
			"GROUP`. To retry automatically, set `retries` for the hook",
		topic: "hooks.md",
	},
	finding.Keepalived: {
		cause:  "keepalived, or another VRRP router outside the cluster, holds the VIP.",
		impact: "this is expected during a migration: the VIP is up, and quorate leaves it in place",
		advice: "no action is needed; docs/migrate.md describes the next step",
		topic:  "migrate.md",
	},
	finding.NoLAN: {
		cause: "The owner's interface is up, but the owner gets no replies on the LAN of the VIPs, or reaches no " +
			"majority there although another node does. No better node can take over.",
		impact: "clients cannot reach the VIPs, unless they are on the owner's side of the fault",
		fix:    "check the VLAN, switch port, address and firewall of that node, and vips.GROUP.interface",
		topic:  "failover.md#lan-reachability",
	},
	finding.Outranked: {
		cause:  "A VRRP router outside the cluster has a higher priority.",
		impact: "that router holds the VIP; with outranked: hold, the cluster also holds it",
		fix:    "run `quorate vrrp` to see the router. Lower its priority or stop it if quorate should hold the VIP",
		topic:  "vrrp.md",
	},
	finding.Standby: {
		cause: "Every node other than the owner is drained, stopping, unreachable, ineligible, a witness, or has " +
			"priority 0 for the group. Or another host uses an address that was added to the group. `quorate doctor` " +
			"also reports a successor that is unhealthy.",
		impact: "if the owner fails, no node can take over the group",
		advice: "undrain or start another node, or give it a priority above 0 in vips.GROUP.priority",
		topic:  "priorities.md",
	},
	finding.StopHookFailed: {
		cause: "The `backup` or `fault` hook of a group failed or timed out on a node that has held the group, " +
			"and has not succeeded there since.",
		impact: "if the hook stops the service, the service may now be running on two hosts",
		fix: "see the hook's output in `journalctl -u quorate` on that node, fix the cause, and run `quorate rerun " +
			"GROUP --node NODE`",
		topic: "hooks.md",
	},
	finding.Unanswered: {
		cause:  "Other nodes reach the owner on the LAN, but get no ARP or NDP reply for the VIP.",
		impact: "clients cannot reach the VIP, although its owner is up",
		advice: "allow frames from the VIP on the switch port or hypervisor of every node (port security, source " +
			"address filters, allowed address pairs)",
		topic: "failover.md#lan-reachability",
	},
	finding.Unfit: {
		cause:  "A node is ineligible for some groups, for example because an interface is down or a health check fails.",
		impact: "those groups move to the node only as a last resort, or not at all",
		fix:    "run `quorate status` on that node, or `quorate explain GROUP`, to see the cause",
		topic:  "priorities.md",
	},
	finding.WithoutProof: {
		cause:  "A node holds a group without quorum, as `on_quorum_loss: hold` allows.",
		impact: "another node may hold the same VIPs",
		fix:    "restore the network to the other nodes, or start them",
		topic:  "safety.md",
	},
}
