package config

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
)

// groupKeys defines the keys of a VIP group.
var groupKeys = &section{path: "vips.NAME", foreignKeyHints: map[string]string{
	"nopreempt":      "remove it: there is no failback unless preempt is set",
	"preempt_delay":  "use preempt: 30s to fail back once a higher-priority node has been eligible for 30s",
	"state":          "remove it; to prefer a node, set placement: priority and priority: {n1: 150, n2: 100}",
	"notify":         "use hooks: {active: [PROGRAM], backup: [PROGRAM], fault: [PROGRAM]}",
	"authentication": "set the password in vrrp.password",
}, keys: []key{
	{
		name:         "addresses",
		accessor:     addressesAccessor,
		kind:         kindVIP,
		form:         formList,
		nested:       addressKeys,
		hint:         "use a list, such as [10.0.0.200/24]",
		requiredHint: "add addresses: [10.0.0.200/24], with the prefix length of the subnet",
		aliases:      []string{"virtual_ipaddress", "vip", "ips", "ip"},
		constraints:  "at least one; each in only one group; with vrrp, no more than fit in one advert per address family",
		example:      "[10.0.0.200/24, \"fe80::200/64\", \"2001:db8::200/64\"]",
		doc: "the VIPs of the group, each with the prefix length of its subnet. They always move together. Adding or " +
			"removing one does not interrupt the others",
	},
	{
		name:        "interface",
		kind:        kindInterface,
		defaultText: "the interface whose subnet contains the VIP",
		aliases:     []string{"dev", "device", "nic"},
		constraints: "not lo; required for link-local addresses",
		example:     "eth0",
		doc:         "the interface for the VIPs. Omit it if the interface names differ between hosts",
	},
	{
		name:        "placement",
		kind:        kindEnum,
		choices:     choiceList(fsm.PlacementLeader, fsm.PlacementPriority, fsm.PlacementSpread),
		clusterOnly: "VRRP always elects the router with the highest priority",
		example:     "leader",
		doc: "how a new owner is chosen: the Raft leader, the node with the highest priority, " +
			"or the least loaded node",
	},
	{
		name:         "priority",
		kind:         kindInteger,
		form:         formMap,
		entryNoun:    "node",
		minValue:     0,
		maxValue:     254,
		boundsSuffix: ", where 0 excludes the node",
		defaultText:  "100 on every node",
		hint:         "use a priority in this range, or omit the node for the default of 100",
		clusterOnly:  "VRRP uses the priority in its adverts",
		vrrpHint:     "set vrrp.priority instead",
		example:      "{n1: 150, n2: 100}",
		commentedOut: true,
		doc: "the priority of each node, by node name. With placement: priority, the highest is preferred. With any " +
			"placement, a node with priority 0 never owns the group",
	},
	{
		name:        "preempt",
		kind:        kindPreempt,
		maxDuration: time.Hour,
		def:         "false",
		defaultFunc: defaultPreempt,
		hint:        "use a shorter delay, or false to disable preemption",
		constraints: "not with placement: leader",
		doc: "failback: whether a preferred node takes the group from a healthy owner. A duration enables preemption " +
			"once that node has been eligible for so long, or so long after its weighted health check has recovered. " +
			"With election: vrrp the default is true",
	},
	{
		name:        "weight",
		kind:        kindInteger,
		minValue:    1,
		maxValue:    1000,
		def:         "1",
		hint:        "use a weight in this range, or omit the key for the default of 1",
		clusterOnly: reasonNoSpreading,
		doc:         "the load that this group adds to its owner, for placement: spread",
	},
	{
		name:        "apart",
		kind:        kindGroup,
		form:        formList,
		clusterOnly: reasonNoSpreading,
		constraints: "other groups in the file, each listed once",
		example:     "[]",
		doc:         "anti-affinity: groups to keep on a different node than this group, if another node is available",
	},
	{
		name:        "together",
		kind:        kindGroup,
		form:        formList,
		clusterOnly: reasonNoSpreading,
		aliases:     []string{"sync_group", "vrrp_sync_group"},
		constraints: "other groups in the file, with the same placement and preempt",
		example:     "[]",
		doc:         "affinity: groups to keep on the same node as this group. They fail over together",
	},
	{
		name:        "checks",
		kind:        kindCheck,
		form:        formList,
		aliases:     []string{"track_script", "track_process"},
		constraints: "names defined under checks, each listed once",
		example:     "[page]",
		doc:         "the health checks that a node must pass to own the group",
	},
	{
		name:        "track_interfaces",
		kind:        kindInterface,
		form:        formList,
		nested:      trackKeys,
		hint:        "use a list, such as [eth1, {name: eth2, weight: -20}]",
		aliases:     []string{"track_interface"},
		constraints: "not lo",
		example:     "[]",
		doc:         "additional interfaces whose link must be up for a node to own the group",
	},
	{
		name:        "when_all_fail",
		kind:        kindEnum,
		choices:     choiceList(fsm.AllFailKeep, fsm.AllFailRelease),
		defaultText: "keep, or release with an unweighted selects_role check", // see roleChecks
		clusterOnly: "a VRRP router does not know the health of the other routers",
		example:     "keep",
		doc: "the behaviour when the health checks fail on every node: keep the group on its owner, or take the " +
			"VIPs down until a node is healthy",
	},
	{
		name:        "on_quorum_loss",
		kind:        kindEnum,
		choices:     choiceList(fsm.QuorumLossRelease, fsm.QuorumLossHold),
		clusterOnly: "VRRP has no quorum",
		example:     "release",
		doc: "the owner's behaviour when it loses quorum: release the VIPs, or hold them without a lease, " +
			"which risks split brain",
	},
	{
		name:         "hooks",
		nested:       hookKeys,
		commentedOut: true,
		doc:          "programs to run when the group changes state on a node",
	},
	{
		name:         "routes",
		form:         formList,
		nested:       routeKeys,
		hint:         "use a list, such as [{to: 192.0.2.0/24, via: 10.0.0.254}]",
		aliases:      []string{"virtual_routes"},
		example:      "- {to: 192.0.2.0/24, via: 10.0.0.254, source: 10.0.0.200, table: 100}",
		commentedOut: true,
		doc:          "routes to install on the owner. They are added after the VIPs and removed before them",
	},
	{
		name:         "rules",
		form:         formList,
		nested:       ruleKeys,
		hint:         "use a list, such as [{from: 10.0.0.200/32, table: 100}]",
		aliases:      []string{"virtual_rules"},
		example:      "- {from: 10.0.0.200/32, table: 100}",
		commentedOut: true,
		doc: "policy routing rules to install on the owner after the routes, for example to give traffic from a VIP " +
			"its own routing table",
	},
	{
		name:     "reset_connections",
		accessor: resetAccessor,
		kind:     kindBool,
		def:      "true",
		doc: "reset the group's TCP connections on a planned move, " +
			"so that clients reconnect immediately instead of timing out",
	},
	{
		name:         "keep_connections_on_failover",
		field:        "KeepOnFailover",
		kind:         kindDuration,
		minDuration:  minKeepOnFailover,
		maxDuration:  maxKeepOnFailover,
		defaultText:  "connections are reset",
		clusterOnly:  "VRRP routers do not relay connections",
		commentedOut: true,
		example:      "5s",
		constraints:  "not with on_quorum_loss: hold or fence: lifetime",
		doc: "how long the TCP connections of a lost owner are not reset, so that they continue if it was only paused. " +
			"Clients of a host that has really failed wait this much longer for their reset. It implies keep_connections, " +
			"so never use it for a database primary",
	},
	{
		name:         "keep_connections",
		field:        "KeepFor",
		kind:         kindDuration,
		minDuration:  time.Second,
		maxDuration:  24 * time.Hour,
		defaultText:  "connections are reset; 10m with keep_connections_on_failover",
		defaultFunc:  defaultKeepConnections,
		clusterOnly:  "VRRP routers do not relay connections",
		commentedOut: true,
		example:      "10m",
		constraints:  "not with reset_connections: false, announce: bgp, vmac or a before_active hook",
		doc: "connection draining: after a planned move, established TCP connections continue on the previous owner " +
			"for up to this long, while new ones go to the new owner. Both hosts serve clients during that time, " +
			"so never use it for a database primary",
	},
	{
		name:           "announce",
		kind:           kindEnum,
		nested:         announceKeys,
		alwaysDefaults: true,
		example:        "{repeat: 5, refresh: 60s}",
		doc: "how a new owner announces the VIPs: bgp, or the gratuitous ARP " +
			"settings for the LAN",
	},
	{
		name:        "vmac",
		kind:        kindBool,
		def:         "false",
		aliases:     []string{"use_vmac"},
		constraints: "requires vrrp and an Ethernet interface",
		doc:         "put the VIPs on an interface with the virtual router MAC address (RFC 9568, section 7.3)",
	},
	{
		name:        "vrrp",
		accessor:    vrrpAccessor,
		nested:      vrrpKeys,
		defaultText: "no adverts",
		constraints: "required with election: vrrp",
		doc:         "the VRRP settings with which the group is advertised to external VRRP routers",
	},
}}

// addressKeys defines the settings of a single VIP.
var addressKeys = &section{
	path:    "vips.NAME.addresses[]",
	flow:    true,
	example: "10.0.0.201/24, or {address: 10.0.0.201/24, interface: eth1}",
	keys: []key{
		{
			name:         "address",
			kind:         kindVIP,
			requiredHint: "add address: 10.0.0.200/24, with the prefix length of the subnet",
			aliases:      []string{"ip"},
			example:      "10.0.0.201/24",
			doc:          "the VIP, with the prefix length of its subnet",
		},
		{
			name:        "interface",
			kind:        kindInterface,
			defaultText: "the group's interface",
			aliases:     []string{"dev", "device"},
			constraints: "not lo",
			example:     "eth1",
			doc:         "the interface for this VIP",
		},
		{
			name:        "scope",
			kind:        kindEnum,
			choices:     choiceList(fsm.ScopeGlobal, fsm.ScopeSite, fsm.ScopeLink, fsm.ScopeHost),
			constraints: "IPv4 only",
			example:     "link",
			doc:         "the scope of the address, as in ip-address(8)",
		},
		{
			name:        "label",
			kind:        kindText,
			defaultText: "the interface name",
			constraints: "IPv4 only; INTERFACE or INTERFACE:TEXT, at most 15 bytes",
			example:     "\"eth1:web\"",
			doc:         "the address label, which ifconfig shows as an interface alias",
		},
		{
			name:    "noprefixroute",
			kind:    kindBool,
			def:     "false",
			example: "true",
			doc:     "do not add a route for the VIP's subnet",
		},
		{
			name:        "permanent",
			kind:        kindBool,
			def:         "false",
			constraints: "requires fence: bpf",
			clusterOnly: "without a fence, only the lifetime stops a host whose daemon has died from serving the VIP",
			example:     "true",
			doc:         "add the VIP without a lifetime and, for IPv6, as a preferred instead of a deprecated address",
		},
		{
			name:        "advertise",
			accessor:    advertiseAccessor,
			kind:        kindBool,
			def:         "true",
			constraints: "requires vrrp; at least one VIP per address family must be advertised",
			example:     "false",
			doc:         "whether VRRP adverts list this VIP. false is equivalent to keepalived's virtual_ipaddress_excluded",
		},
	},
}

// announceKeys defines how a group is announced.
var announceKeys = &section{path: "vips.NAME.announce", flow: true, keys: []key{
	{
		name:        "by",
		kind:        kindEnum,
		choices:     choiceList(fsm.AnnounceByLAN, fsm.AnnounceByBGP),
		clusterOnly: "BGP needs the lease to make stale routes harmless",
		constraints: "bgp requires /32 or /128 addresses and cannot be combined with vrrp",
		example:     "lan",
		doc:         "how the VIPs are announced: to the LAN with ARP and Neighbor Discovery, or to routers with BGP",
	},
	{
		name:     "repeat",
		kind:     kindInteger,
		minValue: 1,
		maxValue: 100,
		def:      "5",
		aliases:  []string{"garp_master_repeat"},
		doc: "the number of announcements (gratuitous ARP or unsolicited NA) after a takeover. They are sent at 0, " +
			"0.1, 1.2, 2.4, 3.6 s and so on",
	},
	{
		name:        "refresh",
		kind:        kindDuration,
		minDuration: time.Second,
		allowZero:   true,
		def:         "60s",
		aliases:     []string{"garp_master_refresh"},
		constraints: "0 disables them",
		doc:         "the interval between periodic announcements after the initial ones",
	},
}}

// trackKeys defines the settings of a tracked interface.
var trackKeys = &section{
	path:    "vips.NAME.track_interfaces[]",
	flow:    true,
	example: "eth1, or {name: eth1, weight: -20}",
	keys: []key{
		{
			name:         "name",
			field:        "Interface",
			kind:         kindInterface,
			parse:        withValidator(values.CheckTrackedInterface),
			requiredHint: "add name: with the interface name",
			constraints:  "not lo",
			example:      "eth2",
			doc:          "the interface to track",
		},
		{
			name:     "weight",
			kind:     kindInteger,
			minValue: -254,
			maxValue: 254,
			def:      "0",
			hint:     hintWeight,
			example:  "-20",
			doc:      "the priority adjustment, which works like the weight of a health check",
		},
	},
}

// hookKeys defines the hooks, both of a group and at the top level.
var hookKeys = &section{path: "hooks", keys: []key{
	{
		name:        "before_active",
		kind:        kindText,
		form:        formCommand,
		constraints: "same as active; not with keep_connections",
		example:     "[/usr/local/bin/promote-database]",
		clusterOnly: "a VRRP router cannot know when the service has stopped on the other routers",
		vrrpHint:    "use active instead",
		doc: "the program that must succeed on a new owner before the VIPs come up. It starts after the previous " +
			"owner's backup or fault hook has finished",
	},
	{
		name:        "active",
		kind:        kindText,
		form:        formCommand,
		aliases:     []string{"notify_master", "master"},
		constraints: "absolute path; at most 256 elements; not run in a shell",
		example:     "[/usr/local/bin/cloud-ip, attach]",
		doc:         "the program to run after this node has brought up the group's VIPs",
	},
	{
		name:        "backup",
		kind:        kindText,
		form:        formCommand,
		aliases:     []string{"notify_backup"},
		constraints: "same as active",
		example:     "[/usr/local/bin/cloud-ip, detach]",
		doc:         "the program to run when this node has released the VIPs or becomes ready to take over",
	},
	{
		name:        "fault",
		kind:        kindText,
		form:        formCommand,
		aliases:     []string{"notify_fault"},
		constraints: "same as active",
		example:     "[/usr/local/bin/alarm]",
		doc: "the program to run when this node becomes ineligible for the group. With before_active, it defaults " +
			"to backup",
	},
	{
		name:        "stop",
		kind:        kindText,
		form:        formCommand,
		aliases:     []string{"notify_stop"},
		constraints: "same as active",
		example:     "[/usr/local/bin/alarm, stopped]",
		doc: "the program to run once when the daemon stops, after all other hooks, whether or not this node held " +
			"the group. It gets at most 10s",
	},
	{
		name:        "timeout",
		kind:        kindDuration,
		minDuration: 10 * time.Millisecond,
		maxDuration: time.Hour,
		def:         "30s",
		doc:         "the time after which a hook and its child processes are killed",
	},
	{
		name:     "retries",
		kind:     kindInteger,
		minValue: 0,
		maxValue: 10000,
		def:      "0",
		doc: "how often a failed active hook is retried while this node holds the group. The delay starts at 1s " +
			"and doubles up to 1m. With 0, the shipped hook cloud-address is retried until it succeeds, unless " +
			"rerun is never",
	},
	{
		name:    "rerun",
		kind:    kindEnum,
		choices: choiceList(fsm.RerunAuto, fsm.RerunNever, fsm.RerunQuorum, fsm.RerunPeer),
		example: "auto",
		doc: "when the hooks run again without a change of state: never, after the node regains quorum, or also " +
			"after an unreachable peer returns. auto means quorum, or peer for the shipped hook cloud-address",
	},
}}
