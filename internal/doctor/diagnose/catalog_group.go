package diagnose

import "github.com/quorate/quorate/internal/finding"

// groupCatalog describes the findings about groups, their health checks and their hooks.
var groupCatalog = map[finding.ID]catalogEntry{
	finding.Check: {
		cause: "A health check fails, a tracked interface is down, or the node cannot reach the VIPs' " +
			"LAN, has lost its own address there, or cannot send VRRP adverts. The message says which.",
		impact: "the service behind the VIP may be unavailable",
		fix:    "fix the service or the health check. `quorate explain GROUP` shows the effect on the group",
		topic:  "health-checks.md#when-a-health-check-fails",
	},
	finding.Flapping: {
		cause: "A group has failed over four times in five minutes, and has not stayed on one node for two " +
			"minutes since. Planned moves and failed `before_active` hooks do not count.",
		impact: "each failover interrupts the clients, and can break their connections",
		advice: "remove the cause that recurs in `quorate events --group GROUP`",
		topic:  "troubleshooting.md#the-vip-flaps",
	},
	finding.Group: {
		cause: "A group's VIPs are down, or its owner reports a problem with the group. With a `before_active` " +
			"hook, the VIPs are down in every takeover until that hook has succeeded.",
		impact: "clients may not be able to reach the group's VIPs",
		advice: "repair what keeps the nodes from the group; the message names it, and `quorate explain GROUP` lists all of it",
		topic:  "troubleshooting.md#the-vip-is-down",
	},
	finding.HookFailed: {
		cause:  "The `active` hook of a group failed or timed out on the owner, and has not succeeded since.",
		impact: "clients are not served if the hook starts the service or attaches the VIP in a cloud",
		fix: "see the hook's output in `journalctl -u quorate` on the owner, fix the cause, and run `quorate rerun " +
			"GROUP`. To retry automatically, set `retries` for the hook",
		topic: "hooks.md#when-a-hook-fails",
	},
	finding.Program: {
		cause: "A program, user or CA file of a health check or hook is missing or unusable on a node. " +
			"Each daemon checks the programs of its hooks every few seconds; `quorate doctor` checks the rest.",
		impact: "the health check or hook fails whenever it runs on that node",
		advice: "install the same programs, users and files on every node that may hold the group",
		topic:  "hooks.md#permissions-of-scripts",
	},
	finding.Script: {
		cause: "A health check or hook depends on keepalived or has no #! line, a health check can never fail, " +
			"or a hook waits for a systemd unit that waits for the daemon.",
		impact: "the command may fail, hang, or keep a VIP on a node whose service is down",
		advice: "change the command or the systemd unit; `quorate check` on that node says how",
		topic:  "keepalived.md#how-scripts-run",
	},
	finding.SplitGroups: {
		cause: "Groups that are `together` have stayed on different nodes for three leases and 5 seconds, because no " +
			"node is eligible for all of them. Usually one group has a fault on one node, and another group on the other.",
		impact: "the VIPs are up, but traffic that needs them on one host, as through a gateway or NAT, does not pass",
		advice: "make one node eligible for all of the groups, and they move there; `quorate explain GROUP` shows " +
			"the faults, drains, roles and priorities that rule out each node",
		topic: "priorities.md#keep-groups-together-or-apart",
	},
	finding.Standby: {
		cause: "Every node other than the owner is drained, stopping, unreachable, ineligible or a witness, or " +
			"has priority 0 for the group. This is also reported if another host uses an address that was " +
			"added to the group, and by `quorate doctor` if the successor is unhealthy.",
		impact: "if the owner fails, no node can take over the group",
		advice: "repair, start or undrain another node, or give it a priority above 0 in vips.GROUP.priority",
		topic:  "troubleshooting.md#the-vip-does-not-fail-over",
	},
	finding.StandbyService: {
		cause: "`quorate doctor` has found that a standby lacks a TCP listener, an open port or a route with which " +
			"the owner serves the clients of a VIP. This is only a note if a hook or a change of role may start the " +
			"service or add the route, or if no client was seen to need it.",
		impact: "after a failover to this node, the VIP may be up while its clients get no service",
		fix:    "start the service, open the port or add the route on the standby, as the message says",
		topic:  "troubleshooting.md#check-that-a-standby-would-serve-the-clients",
	},
	finding.StopHookFailed: {
		cause: "The `backup` or `fault` hook of a group failed or timed out on a node that has held the group, " +
			"and has not succeeded there since. With the code `move-undone`, the group has therefore returned to a " +
			"node that is drained or has priority 0, and stays until you repeat the drain or move it.",
		impact: "if the hook stops the service, the service may be running on two hosts now, or after the next failover",
		fix: "see the hook's output in `journalctl -u quorate` on that node, fix the cause, and run `quorate rerun " +
			"GROUP --node NODE`",
		topic: "hooks.md#when-a-hook-fails",
	},
	finding.Unfit: {
		cause:  "A node is ineligible for some groups, for example because an interface is down or a health check fails.",
		impact: "those groups move to the node only as a last resort, or not at all",
		fix:    "repair the interface or the service that the message names",
	},
	finding.WithoutProof: {
		cause:  "A node holds a group without quorum, as `on_quorum_loss: hold` allows.",
		impact: "another node may hold the same VIPs",
		fix:    "restore the network to the other nodes, or start them",
		topic:  "safety.md#on_quorum_loss-hold",
	},
}

// configCatalog describes the findings about the files that configure a node.
var configCatalog = map[finding.ID]catalogEntry{
	finding.Config: {
		cause:  "A node's configuration file cannot be read, or has an error.",
		impact: "the daemon may fail to start or reload with this file; a running daemon keeps its configuration",
		advice: "run `quorate check` on that node, and correct the file before the next restart",
		okText: "the configuration files load, and the programs, users and interfaces in use exist",
		topic:  "configuration.md#validate-a-file",
	},
	finding.ConfigWarning: {
		cause:  "A setting in a node's configuration file is valid, but has no effect or is risky.",
		impact: "the setting may not do what was intended",
		advice: "no action is needed if the setting is deliberate; `quorate check` on that node shows the details",
		topic:  "configuration.md#validate-a-file",
	},
	finding.FilePermissions: {
		cause: "A user other than root and the daemon's own can replace a node's configuration file, or a program " +
			"that a health check or hook runs as root. `quorate check` and `quorate doctor` report this, but " +
			"nothing is refused.",
		impact: "that user may be able to run commands as root",
		advice: "use `chown` or `chmod` as the message says, or install the file where only root can write",
		topic:  "hooks.md#permissions-of-scripts",
	},
	finding.KeyFile: {
		cause:  "The cluster key or a TLS file of a node is missing or unusable.",
		impact: "the daemon cannot start; a running daemon keeps the keys that it has loaded",
		advice: "correct the file that the message names; `key_file` can be copied from another node",
		topic:  "install.md#with-configuration-management",
	},
	finding.LeaseDiffers: {
		cause:  "The nodes have different values of `lease` in their configuration files.",
		impact: "the failover time depends on which node is the owner",
		advice: "set the same `lease` on every node",
		topic:  "failover.md#choosing-the-lease",
	},
	finding.NotApplied: {
		cause: "The `vips`, `checks` or `hooks` in a node's configuration file were edited, but not applied to " +
			"the cluster.",
		impact: "the edits are not active, so a new health check, for example, does not move the VIP",
		fix: "run `quorate diff FILE`, then `quorate apply FILE`. To discard the edits instead, undo them in the " +
			"file and reload",
		topic: "configuration.md#apply-reload-or-restart",
	},
}
