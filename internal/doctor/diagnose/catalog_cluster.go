package diagnose

import "github.com/quorate/quorate/internal/finding"

// quorumCatalog describes the findings about quorum and the membership of the nodes.
var quorumCatalog = map[finding.ID]catalogEntry{
	finding.AddressGone: {
		cause:  "The node address is no longer configured on the host, for example after a DHCP change.",
		impact: "the other nodes cannot reach this one",
		fix:    "add the address back, or update `address` and `peers` and restart quorate",
		topic:  "nodes.md#change-the-ip-address-of-a-node",
	},
	finding.AddressesChanged: {
		cause: "Half or more of the voters run at other IP addresses than the cluster has on record, and there " +
			"is no leader to record the new ones.",
		impact: "the VIPs are down. The cluster waits for an operator, because copies of the hosts look the same " +
			"as hosts that have moved",
		fix: "make sure that no node still runs at an old address, then resume the cluster with " +
			"`quorate recover`. Alternatively, restore the old addresses",
		topic: movedClusterTopic,
	},
	finding.Joining: {
		cause:  "A node is joining the cluster.",
		impact: "the node does not vote until it has caught up with the Raft log",
		fix:    "wait until `quorate members` shows READY yes",
		topic:  "troubleshooting.md#a-node-will-not-start-or-join",
	},
	finding.NodeSilent: {
		cause: "A node is unreachable: quorate is stopped or hung, its host is down, or the network or a " +
			"firewall blocks the node port.",
		impact: "an unreachable node cannot take over, and if it is a voter, the cluster tolerates one failure fewer",
		advice: "check that quorate is running on that node, then the findings tcp and udp; run `quorate " +
			"remove NODE` if it is permanently lost",
		topic: "troubleshooting.md#no-fault-tolerance",
	},
	finding.NodeUnable: {
		cause: "A node is reachable, but cannot write to its disk, has an unreliable clock, or cannot exchange " +
			"UDP with a majority of voters.",
		impact: "its vote does not count, so the cluster tolerates one failure fewer",
		fix:    "run `quorate status` on that node, and fix the cause before another node fails or is stopped",
		topic:  "troubleshooting.md#no-fault-tolerance",
	},
	finding.NotReady: {
		cause:  "A node has just started and does not confirm leases yet.",
		impact: "if another voter stops now, the cluster may lose quorum and all VIPs go down",
		fix:    "do not stop another node until `quorate members` shows READY yes",
		topic:  "maintenance.md#rolling-restart",
	},
	finding.Quorum: {
		cause:  "The cluster is not formed yet, this node cannot reach a majority of voters, or there is no leader.",
		impact: "without a quorum, no node can hold a VIP and no group can move",
		advice: "start the missing voters, and allow TCP and UDP on the node port; if a majority is permanently " +
			"lost, see `quorate recover --help`",
		topic: "troubleshooting.md#no-quorum",
	},
	finding.Removed: {
		cause:  "This node was removed from the cluster.",
		impact: "a removed node holds no VIPs and does not vote",
		fix:    "stop quorate. To join again, delete `data_dir` and start it",
		topic:  "nodes.md#remove-a-node",
	},
	finding.Starting: {
		harmless: "this node started less than two seconds ago, and does not know the state of the cluster yet",
		impact:   "the node does not know the state of the cluster yet",
		fix:      "check again in two seconds",
	},
	finding.Versions: {
		cause:  "The nodes run different versions of quorate.",
		impact: "mixed versions are intended only for the duration of a rolling upgrade",
		advice: "finish the upgrade on all nodes",
		topic:  "upgrade.md#while-versions-are-mixed",
	},
	finding.Voters: {
		cause: "The cluster has too few voters to tolerate a failure, a new node is not a voter yet, or the " +
			"number of voters is even.",
		impact: "if the loss of one node leaves no quorum, all VIPs go down",
		advice: "run three or five voters; a witness is enough for the third",
		topic:  "failover.md#quorum",
	},
	finding.Witness: {
		cause: "The witness is unreachable, is not a voter yet, or is too far away for the lease, or the nodes use " +
			"different witness tokens. A new host gets no vote until it has the token of the witness that votes. " +
			"On the host of a shared witness, the finding describes that witness.",
		impact: "without the witness the cluster has no fault tolerance, and while one host is down, the owner " +
			"must reach the witness within each lease",
		advice: "check that the witness is running and that the firewall allows TCP and UDP to its port, or set a " +
			"longer `lease`",
		okText: "the witness is reachable and close enough for the lease",
		topic:  "witness.md#requirements-for-the-witness-host",
	},
}

// mismatchCatalog describes the findings about nodes that reject each other.
var mismatchCatalog = map[finding.ID]catalogEntry{
	finding.BadCertificate: {
		cause:  "A node's TLS certificate has expired or is not valid yet.",
		impact: "the nodes reject each other's connections",
		fix:    "renew the certificate. If it has not expired, check the clocks",
		topic:  "security.md#tls-certificates",
	},
	finding.OtherCluster: {
		cause:  "Two nodes have different `cluster` names.",
		impact: "the nodes reject each other's connections",
		fix:    "correct `cluster` or `peers` and restart the node, or give each cluster its own port",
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
	},
	finding.OtherVersion: {
		cause:  "Two nodes run versions with incompatible protocols.",
		impact: "the nodes cannot communicate",
		fix:    "upgrade the older node",
		topic:  "upgrade.md#rolling-upgrade",
	},
	finding.Superseded: {
		cause:  "This node's cluster found another with the same name and key, and stepped down.",
		impact: "this node no longer holds VIPs, so that no VIP has two owners",
		fix: "if the other cluster still lists this node, run `quorate remove NODE` there. Then stop quorate, " +
			"delete `data_dir`, and start it again to join the other cluster",
		topic: "safety.md#two-clusters-with-the-same-name-and-key",
	},
}
