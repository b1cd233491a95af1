package diagnose

import "github.com/quorate/quorate/internal/finding"

// vrrpCatalog describes the findings about VRRP and keepalived.
var vrrpCatalog = map[finding.ID]catalogEntry{
	finding.ForgedMAC: {
		cause: "The switch or hypervisor drops frames whose source MAC address is not the interface's own, as " +
			"hypervisors do by default.",
		impact: "a group with vmac: true cannot send any traffic",
		advice: "allow forged transmits and MAC address changes on the port group (VMware) or MAC spoofing " +
			"(Hyper-V), or set vmac: false",
		okText: "frames with a virtual source MAC address arrive",
		topic:  "vrrp.md#virtual-mac-address",
	},
	finding.Keepalived: {
		harmless: "during a migration, keepalived or another VRRP router outside the cluster holds the VIP, and " +
			"quorate leaves it in place",
		impact: "this is expected during a migration: the VIP is up, and quorate leaves it in place",
		advice: "no action is needed; docs/migrate-gradual.md describes the next step",
		topic:  "migrate-gradual.md#3-run-quorate-as-the-backup",
	},
	finding.Multicast: {
		cause: "The switch does not deliver the VRRP multicast groups, " +
			"typically because of IGMP snooping without a querier.",
		impact: "a VRRP router behind that port receives no adverts and also becomes Active",
		advice: "enable an IGMP/MLD querier on the VLAN, disable snooping for 224.0.0.0/24, or set vrrp.unicast",
		okText: "VRRP multicast arrives between all nodes",
		topic:  "vrrp.md#run-alongside-keepalived-or-a-router",
	},
	finding.Outranked: {
		cause:  "A VRRP router outside the cluster has a higher priority.",
		impact: "that router holds the VIP; with outranked: hold, the cluster also holds it",
		fix:    "run `quorate vrrp` to see the router. Lower its priority or stop it if quorate should hold the VIP",
		topic:  "vrrp.md#settings",
	},
	finding.Protocol112: {
		cause:  "Multicast arrives, but a firewall or ACL drops IP protocol 112 (VRRP).",
		impact: "routers behind the filter receive no adverts and also become Active",
		advice: "allow protocol 112 (vrrp) to 224.0.0.18 and ff02::12 in host firewalls and switch ACLs",
		okText: "IP protocol 112 arrives between all nodes",
		topic:  "vrrp.md#run-alongside-keepalived-or-a-router",
	},
	finding.VRIDCollision: {
		cause: "Another VRRP or CARP router uses a group's virtual router id for other addresses.",
		impact: "the routers reject or preempt each other, and with virtual MAC addresses the switch delivers " +
			"frames to the wrong one",
		advice: "change the id of one of them (vips.GROUP.vrrp.id)",
		okText: "no other router uses the cluster's virtual router ids for other addresses",
		topic:  "vrrp.md#rejected-adverts",
	},
	finding.VRRPDiffers: {
		cause:  "Another router of the same virtual router has different VRRP settings, or is Active.",
		impact: "routers that reject each other's adverts both become Active",
		advice: "run `quorate vrrp` to list the differences",
		topic:  "vrrp.md#run-alongside-keepalived-or-a-router",
	},
}

// bgpCatalog describes the findings about BGP.
var bgpCatalog = map[finding.ID]catalogEntry{
	finding.HoldTime: {
		cause: "The negotiated BGP hold time is below 9 s, or is negotiated by a routing daemon on this host.",
		impact: "routers keep a failed host's route for the hold time: below 9 s a busy host can lose its " +
			"session, and above it the new owner's path does not stay shorter for long enough",
		advice: "set the hold time to 9 s (FRR: timers 3 9; BIRD: hold time 9), also between a routing daemon on " +
			"the host and the leaf switch",
		okText: "the BGP hold time is 9 s",
		topic:  "bgp.md#router-configuration",
	},
	finding.Path: {
		cause: "A router shortens or rewrites the AS path that the owner announces.",
		impact: "routers switch to a new owner immediately only if its AS path is shorter than the failed " +
			"owner's; otherwise some clients wait for the hold time",
		advice: "configure the routers to preserve the AS path length, " +
			"for example with remove-private-as in its replace form",
		okText: "the routers preserve the AS path length",
		topic:  "bgp.md#router-configuration",
	},
	finding.Route: {
		cause:  "The routers have no route to a VIP of a group with `announce: bgp`.",
		impact: "clients cannot reach the owner",
		advice: "check that the leaf switch accepts host routes (/32, /128) from this AS and propagates them",
		okText: "the routers have routes to the owners of groups with announce: bgp",
		topic:  "bgp.md#router-configuration",
	},
}
