package diagnose

import "github.com/quorate/quorate/internal/finding"

// networkCatalog describes the findings about the paths between nodes, the LANs and the routers.
var networkCatalog = map[finding.ID]catalogEntry{
	finding.DuplicateAddress: {
		cause:  "A host outside the cluster uses or claims a VIP.",
		impact: "clients reach either host unpredictably",
		advice: "find the host by its MAC address in the switch's forwarding table, and remove the address from it",
		okText: "no other host on the LAN uses a VIP",
		topic:  "addresses.md",
	},
	finding.ForgedMAC: {
		cause: "The switch or hypervisor drops frames whose source MAC address is not the interface's own, as " +
			"hypervisors do by default.",
		impact: "a group with vmac: true cannot send any traffic",
		advice: "allow forged transmits and MAC address changes on the port group (VMware) or MAC spoofing " +
			"(Hyper-V), or set vmac: false",
		okText: "frames with a virtual source MAC address arrive",
		topic:  "vrrp.md",
	},
	finding.Fragments: {
		cause:  "The path MTU between two nodes is smaller than a lease datagram.",
		impact: "fragmented datagrams are lost more often, and many firewalls drop fragments",
		advice: "raise the MTU on that path to fit a lease datagram",
	},
	finding.GARP: {
		cause: "A node did not update its neighbour table after a gratuitous ARP.",
		impact: "after a failover, neighbours keep sending to the previous owner until their cache expires, which " +
			"can take minutes",
		advice: "check for ARP inspection or ARP suppression on the switch or hypervisor, and for " +
			"net.ipv4.conf.*.drop_gratuitous_arp or arptables rules on that host",
		okText: "neighbours accept gratuitous ARP",
		topic:  "addresses.md",
	},
	finding.HoldTime: {
		cause: "The negotiated BGP hold time is below 9 s, or is negotiated by a routing daemon on this host.",
		impact: "routers keep a failed host's route for the hold time: below 9 s a busy host can lose its " +
			"session, and above it the new owner's path does not stay shorter for long enough",
		advice: "set the hold time to 9 s (FRR: timers 3 9; BIRD: hold time 9), also between a routing daemon on " +
			"the host and the leaf switch",
		okText: "the BGP hold time is 9 s",
		topic:  "bgp.md",
	},
	finding.LAN: {
		cause: "Broadcasts do not get from one node to another on the VIPs' interface: the nodes are on " +
			"different LANs, or in a cloud network.",
		impact: "after a failover, neighbours would not learn the VIP's new location",
		advice: "check VLANs and vips.GROUP.interface; in a cloud, move the address with the provider's API from a hook",
		okText: "broadcasts arrive between all nodes on the VIP interfaces",
		topic:  "clouds.md",
	},
	finding.LANLoss: {
		cause: "An interface that carries VIPs keeps losing packets to or from other nodes on its LAN. " +
			"No group moves because of this finding. It ends about a minute after the repair.",
		impact: "clients lose packets while this node holds the VIPs",
		advice: "check the cable, NIC and switch port for errors and congestion (`ip -s link`); " +
			"`quorate drain NODE` moves the VIPs off a bad link",
		topic: "failover.md",
	},
	finding.MTU: {
		cause:  "Small packets get from one node to another, but large ones do not.",
		impact: "lease renewals for many groups and large Raft messages are silently dropped",
		advice: "find the link with the smaller MTU (`tracepath NODE`), and raise it or lower the MTU of the " +
			"nodes' interfaces",
		okText: "full-size datagrams and frames arrive between all nodes",
	},
	finding.MTUDiffers: {
		cause:  "Two nodes have different MTUs on the same LAN.",
		impact: "the host with the smaller MTU drops large frames from the other",
		advice: "set the same MTU on all hosts: `ip link set dev INTERFACE mtu N`",
	},
	finding.Multicast: {
		cause: "The switch does not deliver the VRRP multicast groups, " +
			"typically because of IGMP snooping without a querier.",
		impact: "a VRRP router behind that port receives no adverts and also becomes Active",
		advice: "enable an IGMP/MLD querier on the VLAN, disable snooping for 224.0.0.0/24, or set vrrp.unicast",
		okText: "VRRP multicast arrives between all nodes",
		topic:  "vrrp.md",
	},
	finding.NA: {
		cause:  "A node did not update its neighbour table after an unsolicited Neighbor Advertisement.",
		impact: "after a failover, neighbours keep sending to the previous owner",
		advice: "check for ND inspection or MLD snooping on the switch, and for " +
			"net.ipv6.conf.*.drop_unsolicited_na on that host",
		okText: "neighbours accept unsolicited Neighbor Advertisements",
		topic:  "addresses.md",
	},
	finding.Path: {
		cause: "A router shortens or rewrites the AS path that the owner announces.",
		impact: "routers switch to a new owner immediately only if its AS path is shorter than the failed " +
			"owner's; otherwise some clients wait for the hold time",
		advice: "configure the routers to preserve the AS path length, " +
			"for example with remove-private-as in its replace form",
		okText: "the routers preserve the AS path length",
		topic:  "bgp.md",
	},
	finding.PacketLoss: {
		cause: "At least 10% of the packets between two nodes are lost in one direction.",
		impact: "the owner keeps its VIPs by retransmitting, but clients may lose packets too, " +
			"and a failover can take seconds",
		advice: "check the links and switch ports of these nodes for errors and congestion (`ip -s link`); " +
			"`quorate drain NODE` moves the VIPs off a bad link",
		topic: "failover.md",
	},
	finding.NoHellos: {
		cause: "`second_network` is set, and hello frames do not pass between the nodes on an interface " +
			"that carries VIPs. The other voters are no majority on that LAN, so the loss of a majority cannot " +
			"show a fault either.",
		impact: "an owner that is cut off from that LAN but has carrier keeps its lease, so its VIPs stay down",
		advice: "allow broadcasts with EtherType 0x88B5 on that LAN, or give the groups an `icmp` health check " +
			"of their gateway and accept this warning",
		topic: "failover.md#losing-the-lan-with-a-second-network",
	},
	finding.SinglePath: {
		cause:  "second_network is set, but only one of the two networks works between this node and another.",
		impact: "a failure of the remaining network would cut the nodes off from each other",
		advice: "check the cables, the switch and the firewall of that network; `quorate members` shows both paths",
		topic:  "second-network.md",
	},
	finding.NetworkPath: {
		cause: "Two nodes have a second network, and one of their networks fails the test of TCP, UDP, MTU, " +
			"loss or latency.",
		impact: "the nodes cannot rely on that network if the other one fails",
		advice: "allow the cluster port for TCP and UDP on both networks, and check the cables, switches and MTU",
		okText: "both networks connect the nodes",
		topic:  "second-network.md",
	},
	finding.SecondNetwork: {
		cause: "A host has no address in second_network, has several, or has it on the same interface as its " +
			"node address.",
		impact: "the node has no independent second path",
		advice: "give the host one address in second_network on a separate interface, or remove the key",
		topic:  "second-network.md",
	},
	finding.Protocol112: {
		cause:  "Multicast arrives, but a firewall or ACL drops IP protocol 112 (VRRP).",
		impact: "routers behind the filter receive no adverts and also become Active",
		advice: "allow protocol 112 (vrrp) to 224.0.0.18 and ff02::12 in host firewalls and switch ACLs",
		okText: "IP protocol 112 arrives between all nodes",
		topic:  "vrrp.md",
	},
	finding.Route: {
		cause:  "The routers have no route to a VIP of a group with `announce: bgp`.",
		impact: "clients cannot reach the owner",
		advice: "check that the leaf switch accepts host routes (/32, /128) from this AS and propagates them",
		okText: "the routers have routes to the owners of groups with announce: bgp",
		topic:  "bgp.md",
	},
	finding.RTT: {
		cause:  "The round-trip time or the packet loss between two nodes is too high for the lease.",
		impact: "if replies take longer than the renewal interval, leases expire although no node has failed",
		advice: "set a longer `lease` (it is renewed every quarter of its duration), or find the cause of the " +
			"delay (network, load, process priority)",
		okText: "round-trip times are short compared with the lease",
		topic:  "failover.md#choosing-the-lease",
	},
	finding.SourceNAT: {
		cause: "A NAT rule on a gateway rewrites the source of the node's own traffic to a VIP, and another " +
			"voter is on the outer side.",
		impact: "the fence drops that traffic on the standby, which then cannot take over",
		fix: "exclude the host's own packets from the rule (`fib saddr type != local` in nftables), and delete " +
			"their conntrack entries with `conntrack -D -s NODE_ADDRESS`",
		topic: "recipes.md",
	},
	finding.TCP: {
		cause:  "A node cannot open a TCP connection to the node port of another.",
		impact: "Raft uses TCP on the node port, so these nodes cannot replicate the log or elect each other",
		advice: "allow TCP on the node port between all nodes in both directions (`nft list ruleset`, security groups)",
		okText: "TCP works between all nodes on the node port",
		topic:  "install.md",
	},
	finding.UDP: {
		cause:  "UDP datagrams on the node port do not get from one node to another.",
		impact: "leases and failure detection use UDP on the node port, so these nodes cannot confirm each other's leases",
		advice: "allow UDP on the node port between all nodes in both directions (`nft list ruleset`, security " +
			"groups), and check `quorate status` for rejected peers",
		okText: "UDP works between all nodes on the node port",
		topic:  "install.md",
	},
	finding.VRIDCollision: {
		cause: "Another VRRP or CARP router uses a group's virtual router id for other addresses.",
		impact: "the routers reject or preempt each other, and with virtual MAC addresses the switch delivers " +
			"frames to the wrong one",
		advice: "change the id of one of them (vips.GROUP.vrrp.id)",
		okText: "no other router uses the cluster's virtual router ids for other addresses",
		topic:  "vrrp.md",
	},
	finding.VRRPDiffers: {
		cause:  "Another router of the same virtual router has different VRRP settings, or is Active.",
		impact: "routers that reject each other's adverts both become Active",
		advice: "run `quorate vrrp` to list the differences",
		topic:  "vrrp.md",
	},
}
