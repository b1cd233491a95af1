package diagnose

import "github.com/quorate/quorate/internal/finding"

// clusterCatalog describes the findings about membership, quorum and the state of the nodes.
var clusterCatalog = map[finding.ID]catalogEntry{
	finding.AddressesChanged: {
		cause: "Half or more of the voters run at other IP addresses than the cluster has on record, and there " +
			"is no leader to record the new ones.",
		impact: "the VIPs are down. The cluster waits for an operator, because copies of the hosts look the same " +
			"as hosts that have moved",
		fix: "make sure that no node still runs at an old address, then resume the cluster with " +
			"`quorate recover`. Alternatively, restore the old addresses",
		topic: movedClusterTopic,
	},
	finding.BadCertificate: {
		cause:  "A node's TLS certificate has expired or is not valid yet.",
		impact: "the nodes reject each other's connections",
		fix:    "renew the certificate. If it has not expired, check the clocks",
		topic:  "security.md",
	},
	finding.ClockRate: {
		cause: "The clocks of two nodes run at different rates.",
		impact: "each host measures leases with its own clock, and the single-owner guarantee allows the rates to " +
			"differ by at most 1 %",
		advice: "check the clock sources of the hosts and their hypervisors (/sys/devices/system/clocksource); " +
			"NTP cannot fix this",
		okText: "the clock rates are close enough for leases",
		topic:  "safety.md",
	},
	finding.ClockWall: {
		cause: "The wall clocks of two nodes differ by more than a second.",
		impact: "leases do not depend on the wall clock, but logs and histories are hard to compare, and TLS " +
			"certificates may appear invalid",
		advice: "run an NTP client on every node",
		okText: "the wall clocks agree",
	},
	finding.Joining: {
		cause:  "A node is joining the cluster.",
		impact: "the node does not vote until it has caught up with the Raft log",
		fix:    "wait until `quorate members` shows READY yes",
		topic:  "nodes.md",
	},
	finding.LeaseDiffers: {
		cause:  "The nodes have different values of `lease` in their configuration files.",
		impact: "the failover time depends on which node is the owner",
		advice: "set the same `lease` on every node",
		topic:  "failover.md#choosing-the-lease",
	},
	finding.NodeSilent: {
		cause: "A node is unreachable: quorate is stopped or hung, its host is down, or the network or a " +
			"firewall blocks the node port.",
		impact: "an unreachable node cannot take over, and if it is a voter, the cluster tolerates one failure fewer",
		advice: "check that quorate is running on that node, then the findings tcp and udp; run `quorate " +
			"remove NODE` if it is permanently lost",
		topic: "nodes.md",
	},
	finding.NodeUnable: {
		cause: "A node is reachable, but cannot write to its disk, has an unreliable clock, or cannot exchange " +
			"UDP with a majority of voters.",
		impact: "its vote does not count, so the cluster tolerates one failure fewer",
		fix:    "run `quorate status` on that node, and fix the cause before another node fails or is stopped",
		topic:  "troubleshooting.md",
	},
	finding.NotApplied: {
		cause: "The `vips`, `checks` or `hooks` in a node's configuration file were edited, but not applied to the " +
			"cluster. A restart or reload does not apply them.",
		impact: "the edits are not active, so a new health check, for example, does not move the VIP",
		fix: "run `quorate diff FILE`, then `quorate apply FILE`. To discard the edits instead, undo them in the " +
			"file and reload",
		topic: "configuration.md",
	},
	finding.NotReady: {
		cause:  "A node has just started and does not confirm leases yet.",
		impact: "if another voter stops now, the cluster may lose quorum and all VIPs go down",
		fix:    "do not stop another node until `quorate members` shows READY yes",
		topic:  "maintenance.md",
	},
	finding.OtherCluster: {
		cause:  "Two nodes have different `cluster` names.",
		impact: "the nodes reject each other's connections",
		fix:    "correct `cluster` or `peers` and restart the node, or give each cluster its own port",
		topic:  "troubleshooting.md#nodes-reject-each-other",
	},
	finding.OtherFormation: {
		cause:  "Two clusters with the same name and key were formed separately.",
		impact: "neither cluster knows about the other's owners",
		fix: "wait a few seconds until one cluster steps down. `quorate status` on its nodes then shows how to " +
			"join the other",
		topic: "safety.md#two-clusters-with-the-same-name-and-key",
	},
	finding.OtherKey: {
		cause:  "Two nodes have different cluster keys, or certificates from different CAs.",
		impact: "the nodes reject each other's connections",
		fix:    "copy `key_file` from a working node to the other, or use the same CA in `tls`, and restart that node",
		topic:  "troubleshooting.md#nodes-reject-each-other",
	},
	finding.OtherVersion: {
		cause:  "Two nodes run versions with incompatible protocols.",
		impact: "the nodes cannot communicate",
		fix:    "upgrade the older node",
		topic:  "troubleshooting.md#nodes-reject-each-other",
	},
	finding.Problem: {
		cause: "A node has a persistent error, such as a full disk or a configuration file that it cannot load. " +
			"The message is the same as in its log.",
		impact: "the node may be unable to vote or to hold VIPs",
		advice: "see `quorate status` and the log on that node",
		topic:  "troubleshooting.md",
	},
	finding.Quorum: {
		cause:  "The cluster is not formed yet, this node cannot reach a majority of voters, or there is no leader.",
		impact: "without a quorum, no node can hold a VIP and no group can move",
		advice: "start the missing voters, and allow TCP and UDP on the node port; if a majority is permanently " +
			"lost, see `quorate recover --help`",
		topic: "disaster-recovery.md",
	},
	finding.Removed: {
		cause:  "This node was removed from the cluster.",
		impact: "a removed node holds no VIPs and does not vote",
		fix:    "stop quorate. To join again, delete `data_dir` and start it",
		topic:  "nodes.md",
	},
	finding.Starting: {
		cause:  "This node started less than two seconds ago.",
		impact: "the node does not know the state of the cluster yet",
		fix:    "check again in two seconds",
	},
	finding.Superseded: {
		cause:  "This node's cluster found another with the same name and key, and stepped down.",
		impact: "this node no longer holds VIPs, so that no VIP has two owners",
		fix: "if the other cluster still lists this node, run `quorate remove NODE` there. Then stop quorate, " +
			"delete `data_dir`, and start it again to join the other cluster",
		topic: "safety.md#two-clusters-with-the-same-name-and-key",
	},
	finding.Unknown: {
		cause:  "`quorate doctor` or `quorate check` could not run a test. The message gives the reason.",
		impact: "this test was skipped",
		advice: "fix the reason, and run `quorate doctor` again",
	},
	finding.Versions: {
		cause:  "The nodes run different versions of quorate.",
		impact: "mixed versions are intended only for the duration of a rolling upgrade",
		advice: "finish the upgrade on all nodes",
		topic:  "upgrade.md",
	},
	finding.Voters: {
		cause: "The cluster has too few voters to tolerate a failure, a new node is not a voter yet, or the " +
			"number of voters is even.",
		impact: "if the loss of one node leaves no quorum, all VIPs go down",
		advice: "run three or five voters; a witness is enough for the third",
		topic:  "witness.md",
	},
	finding.Witness: {
		cause: "The witness is unreachable, is not a voter yet, or is too far away for the lease.",
		impact: "without the witness the cluster has no fault tolerance, and while one host is down, the owner " +
			"must reach the witness within each lease",
		advice: "check that the witness is running and that the firewall allows TCP and UDP to its port, or set a " +
			"longer `lease`",
		okText: "the witness is reachable and close enough for the lease",
		topic:  "witness.md",
	},
}
