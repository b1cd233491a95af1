package diagnose

import "github.com/quorate/quorate/internal/finding"

// pathCatalog describes the findings about the paths between the nodes.
var pathCatalog = map[finding.ID]catalogEntry{
	finding.Fragments: {
		cause:  "The path MTU between two nodes is smaller than a lease datagram.",
		impact: "fragmented datagrams are lost more often, and many firewalls drop fragments",
		advice: "raise the MTU on that path to fit a lease datagram",
	},
	finding.MTU: {
		cause:  "Small packets get from one node to another, but large ones do not.",
		impact: "lease renewals for many groups and large Raft messages are silently dropped",
		advice: "find the link with the smaller MTU (`tracepath NODE`), and raise it or lower the MTU of the " +
			"nodes' interfaces",
		okText: "full-size datagrams and frames arrive between all nodes",
	},
	finding.NetworkPath: {
		cause:  "One of the two networks between two nodes fails the test of TCP, UDP, MTU, loss or latency.",
		impact: "the nodes cannot rely on that network if the other one fails",
		advice: "allow the cluster port for TCP and UDP on both networks, and check the cables, switches and MTU",
		okText: "both networks connect the nodes",
		topic:  "second-network.md#watching-both-paths",
	},
	finding.PacketLoss: {
		cause: "The path between two nodes keeps losing packets in at least one direction.",
		impact: "the owner keeps its VIPs by retransmitting, but clients may lose packets too, " +
			"and a failover can take seconds",
		advice: "check the links and switch ports of these nodes for errors and congestion (`ip -s link`); " +
			"`quorate drain NODE` moves the VIPs off a bad link",
		topic: "failover.md#packet-loss",
	},
	finding.RTT: {
		cause:  "The round-trip time or the packet loss between two nodes is too high for the lease.",
		impact: "if replies take longer than the renewal interval, leases expire although no node has failed",
		advice: "set a longer `lease` and `renew`, or find the cause of the delay (network, load, process priority)",
		okText: "round-trip times are short compared with the lease",
		topic:  "failover.md#choosing-the-lease",
	},
	finding.SecondNetwork: {
		cause: "A host has no address in `second_network`, has several, or has it on the same interface as its " +
			"node address.",
		impact: "the node has no independent second path",
		advice: "give the host one address in second_network on a separate interface, or remove the setting",
		topic:  "second-network.md#add-or-remove-a-second-network",
	},
	finding.SinglePath: {
		cause:  "`second_network` is set, but only one of the two networks works between this node and another.",
		impact: "a failure of the remaining network would cut the nodes off from each other",
		advice: "check the cables, the switch and the firewall of that network; `quorate members` shows both paths",
		topic:  "second-network.md#watching-both-paths",
	},
	finding.SourceNAT: {
		cause: "A NAT rule on a gateway rewrites the source of the node's own traffic to a VIP, and another " +
			"voter is on the outer side.",
		impact: "the fence drops that traffic on the standby, which then cannot take over",
		fix: "exclude the host's own packets from the rule (`fib saddr type != local` in nftables), and delete " +
			"their conntrack entries with `conntrack -D -s NODE_ADDRESS`",
		topic: "recipes.md#firewall-pair-with-conntrackd",
	},
	finding.TCP: {
		cause:  "A node cannot open a TCP connection to the node port of another.",
		impact: "Raft uses TCP on the node port, so these nodes cannot replicate the log or elect each other",
		advice: suspectFirewall("TCP on the node port between all nodes in both directions"),
		okText: "TCP works between all nodes on the node port",
		topic:  "install.md#firewall-ports",
	},
	finding.UDP: {
		cause:  "UDP datagrams on the node port do not get from one node to another.",
		impact: "leases and failure detection use UDP on the node port, so these nodes cannot confirm each other's leases",
		advice: suspectFirewall("UDP on the node port between all nodes in both directions") +
			", and check `quorate status` for rejected peers",
		okText: "UDP works between all nodes on the node port",
		topic:  "install.md#firewall-ports",
	},
}

// lanCatalog describes the findings about the LANs that carry the VIPs.
var lanCatalog = map[finding.ID]catalogEntry{
	finding.DuplicateAddress: {
		cause:  "A host outside the cluster uses or claims a VIP, or the address of a node.",
		impact: "clients reach either host unpredictably",
		advice: "find the host by its MAC address in the switch's forwarding table, and remove the address from it",
		okText: "no other host on the LAN uses a VIP",
		topic:  "addresses.md#address-conflicts",
	},
	finding.Fabric: {
		cause: "The host is a virtual machine of a cloud provider.",
		impact: "most cloud networks deliver neither broadcasts nor gratuitous ARP, so a VIP is unreachable after " +
			"a move until the provider's API is called",
		advice: "if the findings lan and garp are broken, move the address with the provider's API from an `active` hook",
		topic:  "clouds.md#set-up",
	},
	finding.GARP: {
		cause: "A node did not update its neighbour table after a gratuitous ARP.",
		impact: "after a failover, neighbours keep sending to the previous owner until their cache expires, which " +
			"can take minutes",
		advice: "check for ARP inspection or ARP suppression on the switch or hypervisor, and for " +
			"net.ipv4.conf.*.drop_gratuitous_arp or arptables rules on that host",
		okText: "neighbours accept gratuitous ARP",
		topic:  "addresses.md#gratuitous-arp",
	},
	finding.LAN: {
		cause: "Broadcasts do not get from one node to another on the VIPs' interface: the nodes are on " +
			"different LANs, or in a cloud network.",
		impact: "after a failover, neighbours would not learn the VIP's new location",
		advice: "check VLANs and vips.GROUP.interface; in a cloud, move the address with the provider's API from a hook",
		okText: "broadcasts arrive between all nodes on the VIP interfaces",
		topic:  "install.md#network-requirements",
	},
	finding.LANLoss: {
		cause: "An interface that carries VIPs keeps losing packets to or from other nodes on its LAN, or a " +
			"switch's storm control drops broadcasts. No group moves because of it. The warning ends about a " +
			"minute after the repair, or up to 10 minutes after it with many nodes or LANs.",
		impact: "clients lose packets while this node holds the VIPs",
		advice: "check the cable, NIC and switch port for errors and congestion (`ip -s link`); " +
			"`quorate drain NODE` moves the VIPs off a bad link",
		topic: "failover.md#packet-loss",
	},
	finding.MTUDiffers: {
		cause:  "Two nodes have different MTUs on the same LAN.",
		impact: "the host with the smaller MTU drops large frames from the other",
		advice: "set the same MTU on all hosts: `ip link set dev INTERFACE mtu N`",
	},
	finding.NA: {
		cause:  "A node did not update its neighbour table after an unsolicited Neighbor Advertisement.",
		impact: "after a failover, neighbours keep sending to the previous owner",
		advice: "check for ND inspection or MLD snooping on the switch, and for " +
			"net.ipv6.conf.*.drop_unsolicited_na on that host",
		okText: "neighbours accept unsolicited Neighbor Advertisements",
		topic:  "addresses.md#gratuitous-arp",
	},
	finding.NoHellos: {
		cause: "`second_network` is set, and hello frames, which alone could show a fault, do not pass between " +
			"the nodes on a LAN of the VIPs.",
		impact: "an owner that is cut off from that LAN but has carrier keeps its lease, so its VIPs stay down",
		advice: "allow broadcasts with EtherType 0x88B5 on that LAN, or give the groups an `icmp` health check " +
			"of their gateway and accept this warning",
		topic: "second-network.md#losing-the-lan",
	},
	finding.NoLAN: {
		cause: "The owner's interface is up, but the owner gets no replies on the LAN of the VIPs, or reaches no " +
			"majority there although another node does. No better node can take over.",
		impact: "clients cannot reach the VIPs, unless they are on the owner's side of the fault",
		fix:    "check the VLAN, switch port, address and firewall of that node, and vips.GROUP.interface",
		topic:  "failover.md#lan-reachability",
	},
	finding.Unanswered: {
		cause:  "Other nodes reach the owner on the LAN, but get no ARP or NDP reply for the VIP.",
		impact: "clients cannot reach the VIP, although its owner is up",
		advice: "allow frames from the VIP on the switch port or hypervisor of every node (port security, source " +
			"address filters, allowed address pairs)",
		topic: "failover.md#lan-reachability",
	},
}
