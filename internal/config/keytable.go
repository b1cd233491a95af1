package config

import (
	"log/slog"
	"math"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
)

// These texts belong to several keys.
const (
	noSecrets     = "VRRP encrypts nothing and knows nobody"
	nobodySpreads = "each router elects for each group alone, and nobody spreads them"
	needTLS       = "write all of ca, cert and key, or leave tls out to derive them from key_file"
	adjustWeight  = "write how much it changes the node's priority, or leave the key out: " +
		"then a node on which it fails does not hold the group"
)

// topKeys are the keys of the file.
var topKeys = &section{keys: []key{
	{name: "cluster", kind: kindName, need: "write cluster: NAME, the same on every node",
		bounds: "the same on every node", example: "prod",
		doc: "nodes of another cluster are refused; it also names the fence in the kernel"},
	{name: "node", kind: kindNodeName, none: "the host name",
		also: []string{"name", "hostname", "router_id"}, bounds: "unique in the cluster", example: "n1",
		doc: "for people. A name belongs to the first instance that used it"},
	{name: "address", kind: kindAddrPort, none: "the one of peers that this host has",
		cluster: "nothing is listened on but VRRP", also: []string{"bind", "listen"},
		bounds: "one of peers, an address of this host, no VIP", example: "10.0.0.1:7950",
		doc: "where this node listens, TCP and UDP, and what others reach it by"},
	{name: "peers", kind: kindAddrPort, form: list,
		need:    "write peers: [ADDRESS:PORT, …] of all nodes, this one too",
		cluster: "routers find each other by their adverts", also: []string{"nodes", "members"},
		bounds:  "1 to 7, 2 only with witness, all IPv4 or all IPv6, addresses and not names",
		example: "[10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]",
		doc: "all nodes, this one too: to find the cluster, and the first time to form it. Two alone are refused: " +
			"when either fails, the other is no majority"},
	{name: "witness", kind: kindWitness, cluster: "there is no vote, so there is no witness",
		bounds: "the line that quorate witness prints", off: true, example: "198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq",
		doc: "a witness that serves many clusters. It has the third vote where there are two nodes"},
	{name: "key_file", kind: kindPath,
		need:    "write key_file: /etc/quorate/cluster.key, made once by quorate keygen and copied to every node",
		cluster: noSecrets, bounds: "readable by its owner alone", example: "/etc/quorate/cluster.key",
		doc: "the cluster's secret, from quorate keygen: gossip key and mutual TLS come from it"},
	{name: "tls", in: tlsKeys, none: "derived from key_file", cluster: noSecrets,
		bounds: "all three or none", off: true,
		doc: "the operator's own certificates for the TCP port. key_file is still needed for the datagrams"},
	{name: "bgp", in: bgpKeys, none: "no routers are told", off: true,
		cluster: "there is no lease that would make a stale route harmless",
		doc:     "the routers that are told where groups with announce: bgp are"},
	{name: "data_dir", kind: kindPath, def: DefaultDataDir, cluster: "no votes are kept",
		also: []string{"state_dir", "datadir"}, bounds: "must survive a reboot, on one host only",
		doc: "instance id, Raft's log and votes, the longest lease confirmed, the pledge"},
	{name: "role", kind: kindWord, choices: choose(fsm.Member, fsm.Witness),
		cluster: "there is no vote, so there is no witness", example: "member",
		doc: "a witness votes and never holds an address"},
	{name: "election", kind: kindWord, choices: choose(ElectRaft, ElectVRRP), example: "raft",
		doc: "who decides which node owns a group. With vrrp the node is a VRRP router of its own, and no single " +
			"owner is promised"},
	{name: "fence", kind: kindWord, choices: choose(BPF, Lifetime),
		cluster: "there is no lease that a fence could keep", example: "bpf",
		doc: "what stops the host when the lease is over. lifetime is weaker"},
	{name: "lease", kind: kindDuration, shortest: minLease, longest: maxLease, byRule: true,
		none: "250ms (fence lifetime: 3s)", otherwise: defaultLease,
		cluster: "nobody confirms a lease, so nothing keeps two routers from answering at once",
		bounds:  "with fence lifetime 3s or more", example: "250ms",
		doc: "how long a lost owner may still answer, and so about how long a takeover takes"},
	{name: "renew", kind: kindDuration, shortest: minRenew, longest: maxLease / 2, byRule: true,
		none: "a quarter of lease", otherwise: defaultRenew, cluster: "there is no lease to renew",
		bounds: "at most half of lease", example: "80ms", off: true,
		doc: "how often the owner asks for more, and the heartbeat of all nodes"},
	{name: "speaks_for", kind: kindName, form: list, bounds: "names of groups", example: "[]",
		doc: "groups as whose addresses this host may speak without owning them: a real server behind a load " +
			"balancer (LVS direct routing), or a transparent proxy. All others it is kept from"},
	{name: "socket", kind: kindPath, parse: judged(values.Socket), def: DefaultSocket,
		bounds: "at most 107 bytes",
		doc:    "the API for this host: mode 0660, group quorate if there is one"},
	{name: "http", kind: kindAddrPort, orNone: true, parse: parsed(values.Serving),
		bounds:  "an address of this host, no VIP; all of them (0.0.0.0) only with a warning",
		example: "127.0.0.1:7951", off: true,
		doc: "where metrics, health and the reading part of the API are served, in clear text and to whoever can " +
			"reach it"},
	{name: "fifo", kind: kindPath, example: "/run/quorate/notify.fifo", off: true,
		doc: "a named pipe, to which each change of a group on this node is written as a line in keepalived's form"},
	{name: "log", in: logKeys, doc: "what is logged, to standard error"},
	{name: "vips", field: "Document.Groups", form: byName, each: "group", in: groupKeys,
		need: "write at least one group, or vips: {} for none; also on a witness, since any node may be the one that forms the cluster",
		also: []string{"groups", "vrrp_instance"}, example: "web",
		doc: "the groups of addresses, by name; those of the node that forms the cluster become the cluster's, and " +
			"later quorate apply changes them"},
	{name: "checks", field: "Document.Checks", form: byName, each: "check", in: checkKeys, example: "page",
		doc: "tests that a node must pass to be given a group that names them; each has one of http, tcp, icmp, " +
			"command, process, file and systemd"},
	{name: "hooks", field: "Document.Hooks", in: hookKeys, off: true,
		doc: "programs that are run for every group, after its own"},
}}

var bgpKeys = &section{path: "bgp", keys: []key{
	{name: "as", kind: kindUint32, least: 1, most: math.MaxUint32, need: "write as: with the number of the hosts, such as 64512", also: []string{"asn", "local_as"},
		bounds: "not that of the neighbors", example: "64512", doc: "this host's autonomous system"},
	{name: "neighbors", kind: kindAddress, form: list, parse: parsed(values.Neighbor),
		need: "write neighbors: [ADDRESS, …] of the leaf, or of the routing daemon of this host", also: []string{"neighbours", "peers"},
		example: "[10.0.0.254]", doc: "routers that are told, each of the addresses of its own family"},
	{name: "source", kind: kindAddress, form: list, parse: parsed(values.Speaker), none: "the kernel chooses",
		also: []string{"update_source", "source_address"}, bounds: "at most one of each family", example: "[10.0.0.11]",
		doc: "the address of this host to speak from, where another program has a session from the usual one"},
	{name: "password", kind: kindSecret, parse: judged(values.NeighborPassword), none: "none", example: "secret",
		doc: "signs what is sent (TCP MD5, RFC 2385)"},
}}

var tlsKeys = &section{path: "tls", keys: []key{
	{name: "ca", kind: kindPath, need: needTLS, example: "/etc/quorate/ca.pem",
		doc: "certificates that those of the other nodes are signed by"},
	{name: "cert", kind: kindPath, need: needTLS, example: "/etc/quorate/n1.pem",
		doc: "this node's certificate"},
	{name: "key", kind: kindPath, need: needTLS, example: "/etc/quorate/n1.key",
		doc: "this node's private key"},
}}

var logKeys = &section{path: "log", keys: []key{
	{name: "level", kind: kindWord,
		choices: choose(logLevel(slog.LevelDebug), logLevel(slog.LevelInfo), logLevel(slog.LevelWarn), logLevel(slog.LevelError)),
		def:     "info", doc: "the least that is logged"},
	{name: "format", field: "JSON", kind: kindWord, choices: choose(logFormat(false), logFormat(true)),
		example: "text", doc: "key=value pairs, or an object for each line"},
}}

var groupKeys = &section{path: "vips.NAME", others: map[string]string{
	"nopreempt":      "leave it out: a node that comes back takes nothing, unless preempt says so",
	"preempt_delay":  "write preempt: 30s, for a better node that has been fit for so long",
	"state":          "leave it out; a node is preferred by placement: priority and priority: {n1: 150, n2: 100}",
	"notify":         "write hooks: {active: [PROGRAM], backup: [PROGRAM], fault: [PROGRAM]}",
	"authentication": "write the password as vrrp.password",
}, keys: []key{
	{name: "addresses", as: asAddresses, kind: kindVIP, form: list, in: addressKeys, do: "write [10.0.0.200/24]",
		need:    "write addresses: [10.0.0.200/24], with the length of the network's prefix",
		also:    []string{"virtual_ipaddress", "vip", "ips", "ip"},
		bounds:  "1 or more; with vrrp, what fits one advert per family; an address is in one group only",
		example: "[10.0.0.200/24, \"fe80::200/64\", \"2001:db8::200/64\"]",
		doc: "addresses that move together, with the length of their network. Adding or taking away one does not " +
			"disturb the others"},
	{name: "interface", kind: kindDevice, none: "found by the address",
		also: []string{"dev", "device", "nic"}, bounds: "not lo; required for link-local addresses",
		example: "eth0", doc: "where the addresses go. Leave it out if the hosts' devices have different names"},
	{name: "placement", kind: kindWord,
		choices: choose(fsm.PlacementLeader, fsm.PlacementPriority, fsm.PlacementSpread),
		cluster: "where a group goes is the cluster's to say, and there is none: the router with the highest " +
			"priority has it", example: "leader",
		doc: "who gets the group: the Raft leader, the node of the highest priority, or the one that has the least"},
	{name: "priority", kind: kindInteger, form: byName, each: "node", least: 0,
		most: 254, beyond: ", where 0 means never on this node", none: "100 on every node",
		do:      "write one, or leave the node out for 100",
		cluster: "the priority that routers see is in vrrp; write it as vrrp.priority",
		example: "{n1: 150, n2: 100}", off: true,
		doc: "how good a node is, by its name, with placement: priority. 0 with any placement: never there"},
	{name: "preempt", kind: kindPreempt, longest: time.Hour, def: "false",
		otherwise: defaultPreempt, do: "write a shorter delay, or false for never",
		bounds: "not with placement: leader",
		doc: "whether a better node takes the group from a worse one that serves it, and for how long it must have " +
			"been fit before. With election: vrrp the default is true"},
	{name: "weight", kind: kindInteger, least: 1, most: 1000, def: "1",
		do: "write how many ordinary groups it counts for, or leave the key out for 1", cluster: nobodySpreads,
		doc: "how many ordinary groups it counts for, with placement: spread"},
	{name: "apart", kind: kindGroup, form: list, cluster: nobodySpreads,
		bounds: "other groups of the file, each once", example: "[]",
		doc: "groups that are not to be on one node with this one, as long as there is another"},
	{name: "together", kind: kindGroup, form: list, cluster: nobodySpreads,
		also:   []string{"sync_group", "vrrp_sync_group"},
		bounds: "other groups of the file; the same placement and preempt in all of them", example: "[]",
		doc: "groups that are to be on one node with this one; they move as one"},
	{name: "checks", kind: kindCheck, form: list, also: []string{"track_script", "track_process"},
		bounds: "names under checks, each once", example: "[page]",
		doc: "tests that a node must pass to be given the group"},
	{name: "track_interfaces", kind: kindDevice, form: list, in: trackKeys,
		do: "write [eth1, {name: eth2, weight: -20}]", also: []string{"track_interface"}, bounds: "not lo",
		example: "[]", doc: "devices that count for the group besides its own"},
	{name: "when_all_fail", kind: kindWord,
		choices: choose(fsm.AllFailKeep, fsm.AllFailRelease), cluster: "no router knows whether the others pass",
		example: "keep",
		doc:     "when no node passes: the group stays where it is, or nobody holds it until one passes"},
	{name: "on_quorum_loss", kind: kindWord,
		choices: choose(fsm.QuorumLossRelease, fsm.QuorumLossHold), cluster: "there is no quorum to be lost",
		example: "release",
		doc: "when no majority confirms the owner: let go, or keep answering without proof, so that two nodes may " +
			"answer"},
	{name: "hooks", in: hookKeys, off: true,
		doc: "programs that are run when this group changes on a node"},
	{name: "routes", form: list, in: routeKeys, do: "write [{to: 192.0.2.0/24, via: 10.0.0.254}]",
		also:    []string{"virtual_routes"},
		example: "- {to: 192.0.2.0/24, via: 10.0.0.254, source: 10.0.0.200, table: 100}", off: true,
		doc: "routes that the owner has: put in after the addresses, taken out before them"},
	{name: "rules", form: list, in: ruleKeys, do: "write [{from: 10.0.0.200/32, table: 100}]",
		also: []string{"virtual_rules"}, example: "- {from: 10.0.0.200/32, table: 100}", off: true,
		doc: "rules that the owner has, after the routes: what goes from an address of the group takes a routing " +
			"table of its own"},
	{name: "reset_connections", as: asReset, kind: kindBool, def: "true",
		doc: "when the group is moved on purpose, its TCP connections are reset, so that clients connect anew at " +
			"once instead of waiting for an answer"},
	{name: "keep_connections", field: "KeepFor", kind: kindDuration, shortest: time.Second, longest: 24 * time.Hour,
		none: "they are reset", cluster: "no owner passes on what belongs to them", off: true, example: "10m",
		bounds: "not with reset_connections: false, announce: bgp or vmac",
		doc: "when the group is moved on purpose, its open TCP connections go on at the old host for so long at most, and " +
			"new ones begin at the next owner. So two hosts serve clients for a while: never for the primary of a database"},
	{name: "announce", kind: kindWord, in: announceKeys, always: true,
		example: "{repeat: 5, refresh: 60s}", doc: "how a new owner tells others: bgp, or how often it tells the LAN"},
	{name: "vmac", kind: kindBool, def: "false", also: []string{"use_vmac"},
		bounds: "with vrrp only; an Ethernet device",
		doc: "the addresses stand on a device with the virtual router's own hardware address (RFC 9568, section " +
			"7.3)"},
	{name: "vrrp", as: asRouter, in: vrrpKeys, none: "no adverts", bounds: "required with election: vrrp",
		doc: "how the group appears to VRRP routers outside"},
}}

var addressKeys = &section{path: "vips.NAME.addresses[]", flow: true,
	example: "10.0.0.201/24, or {address: 10.0.0.201/24, interface: eth1}", keys: []key{
		{name: "address", kind: kindVIP,
			need: "write address: 10.0.0.200/24, with the length of the network's prefix", also: []string{"ip"},
			example: "10.0.0.201/24", doc: "the address, with the length of its network"},
		{name: "interface", kind: kindDevice, none: "that of the group",
			also: []string{"dev", "device"}, bounds: "not lo", example: "eth1", doc: "the device of this one address"},
		{name: "scope", kind: kindWord,
			choices: choose(fsm.ScopeGlobal, fsm.ScopeSite, fsm.ScopeLink, fsm.ScopeHost), bounds: "IPv4 only",
			example: "link", doc: "how far the address is valid"},
		{name: "label", kind: kindText, none: "the device's name",
			bounds: "IPv4 only; DEVICE or DEVICE:TEXT, at most 15 bytes", example: "\"eth1:web\"",
			doc: "the name that older tools show the address under"},
		{name: "noprefixroute", kind: kindBool, def: "false", example: "true",
			doc: "no route for the address's network comes with it"},
		{name: "advertise", as: asAdvertise, kind: kindBool, def: "true",
			bounds: "with vrrp only; one address of each family must be advertised", example: "false",
			doc: "whether VRRP adverts list the address; false: routers outside know of the others only, as with " +
				"virtual_ipaddress_excluded of keepalived"},
	}}

var routeKeys = &section{path: "vips.NAME.routes[]", flow: true, some: []string{"via", "interface"},
	example: "{to: 192.0.2.0/24, via: 10.0.0.254}", keys: []key{
		{name: "to", kind: kindNetwork, parse: parsed(values.Target),
			need: "write to: with the network, such as 192.0.2.0/24, or 0.0.0.0/0 for everything",
			also: []string{"dst", "destination", "network"}, example: "192.0.2.0/24",
			doc: "the network; 0.0.0.0/0 or ::/0 for everything, or default, which is that of the next hop's family"},
		{name: "via", kind: kindAddress, parse: parsed(values.NextHop),
			also: []string{"gw", "gateway", "nexthop"}, bounds: "of the same family; required without interface",
			example: "10.0.0.254", doc: "the next hop; none: the network is on the link itself"},
		{name: "interface", kind: kindDevice, none: "the device whose network contains via",
			also:   []string{"dev", "device"},
			bounds: "required without via, with onlink, and with a link-local next hop", example: "eth0",
			doc: "the device that leads there"},
		{name: "source", kind: kindAddress, parse: parsed(values.Source), none: "the kernel chooses",
			also: []string{"src"}, bounds: "an address of the group", example: "10.0.0.200",
			doc: "what the host's own traffic goes from"},
		{name: "table", kind: kindTable, least: 1, most: math.MaxUint32, none: "254, main",
			do: "leave the key out for main, or write another", bounds: "not 255", example: "100",
			doc: "the routing table"},
		{name: "metric", kind: kindUint32, least: 1, most: math.MaxUint32, none: "the kernel's",
			do: "leave the key out for the kernel's default, or write 1 or more", also: []string{"preference"},
			example: "10", doc: "of several routes to the same network the one with the least is taken"},
		{name: "onlink", kind: kindBool, def: "false", bounds: "with via and interface",
			example: "true", doc: "the next hop is on the link although no network of the device contains it"},
	}}

var ruleKeys = &section{path: "vips.NAME.rules[]", flow: true, some: []string{"from", "to", "interface", "mark"},
	example: "{from: 10.0.0.200/32, table: 100}", keys: []key{
		{name: "from", kind: kindNetwork, parse: parsed(values.Selector), none: "any",
			also: []string{"src"}, bounds: "one of from, to, interface and mark is required", example: "10.0.0.200/32",
			doc: "traffic from these addresses"},
		{name: "to", kind: kindNetwork, parse: parsed(values.Selector), none: "any", also: []string{"dst"},
			bounds: "of the same family", example: "198.51.100.0/24", doc: "traffic to these addresses"},
		{name: "interface", kind: kindDevice, parse: judged(values.Incoming), none: "any",
			also: []string{"iif", "dev", "device"}, example: "eth0",
			doc: "traffic that comes in by this device; lo: that of the host itself"},
		{name: "mark", kind: kindMark, least: 1, most: math.MaxUint32, none: "any",
			do: "write the mark that a firewall sets, or leave the key out for any", also: []string{"fwmark"},
			bounds: "may be hexadecimal", example: "0x64", doc: "traffic that a firewall marked so"},
		{name: "table", kind: kindTable, least: 1, most: math.MaxUint32,
			do:   "write the table that the group's routes are in, such as 100",
			need: "write table: with the number of the routing table to look in", also: []string{"lookup"},
			bounds: "not 255", example: "100", doc: "the routing table to look in"},
		{name: "priority", kind: kindUint32, least: 1, most: math.MaxInt32,
			none: "the kernel chooses",
			do: "leave the key out for the kernel's choice, just before the rules that there are; at 0 is the kernel's " +
				"own rule for local addresses", also: []string{"pref", "preference", "prio"}, example: "100",
			doc: "rules are asked in this order, the lowest first"},
	}}

var announceKeys = &section{path: "vips.NAME.announce", flow: true, keys: []key{
	{name: "by", kind: kindWord, choices: choose(fsm.ByLAN, fsm.ByBGP), cluster: "there is no lease that would make a stale route harmless",
		bounds: "bgp with single addresses only, and without vrrp", example: "lan",
		doc: "whom a new owner tells: the hosts on the LAN, or the routers of a fabric"},
	{name: "repeat", kind: kindInteger, least: 1, most: 100, def: "5",
		also: []string{"garp_master_repeat"},
		doc: "announcements (gratuitous ARP, unsolicited NA) after a takeover: at 0, 0.1, 1.2, 2.4, 3.6 s and so " +
			"on"},
	{name: "refresh", kind: kindDuration, shortest: time.Second, orNone: true, def: "60s",
		also: []string{"garp_master_refresh"}, bounds: "or 0 for none",
		doc: "between later announcements"},
}}

var trackKeys = &section{path: "vips.NAME.track_interfaces[]", flow: true,
	example: "eth1, or {name: eth1, weight: -20}", keys: []key{
		{name: "name", field: "Interface", kind: kindDevice, parse: judged(values.Tracked),
			need: "write name: with that of the device", bounds: "not lo", example: "eth2", doc: "the device"},
		{name: "weight", kind: kindInteger, least: -254, most: 254, def: "0",
			do: adjustWeight, example: "-20", doc: "as that of a check"},
	}}

var vrrpKeys = &section{path: "vips.NAME.vrrp", keys: []key{
	{name: "id", kind: kindInteger, least: 1, most: 255,
		do:   "write that of the outside routers of this group",
		need: "write id: 1 to 255, that of the outside routers of this group, or leave vrrp out for no adverts",
		also: []string{"virtual_router_id", "vrid"}, bounds: "once for each link and family", example: "51",
		doc: "the virtual router id, that of the outside routers"},
	{name: "version", as: asVersion, kind: kindVersion, choices: choose[word]("2", "3", bothVersions), def: "3",
		do: "write 3, or leave the key out", bounds: "2: IPv4 addresses only; both: at least one of them",
		doc: "both sends and hears version 2 beside 3, for IPv4"},
	{name: "priority", as: asRank, kind: kindRank, each: "node", least: 1, most: 254, byRule: true, def: "254",
		otherwise: defaultRank,
		doc: "above every backup by default; 255 belongs to a router whose own address it is. With election: vrrp " +
			"this node's, 1 to 255, by default 100, or a mapping by node name"},
	{name: "interval", kind: kindDuration, shortest: 10 * time.Millisecond,
		longest: 255 * time.Second, byRule: true, def: "1s", also: []string{"advert_int"},
		bounds: "in whole 10ms up to 40.95s, with version 2 in whole seconds; long enough that no outside backup " +
			"claims the group during our worst failover (with version 2 only warned of)",
		doc: "between adverts"},
	{name: "checksum", kind: kindWord,
		choices: choose(fsm.ChecksumAuto, fsm.ChecksumPseudoHeader, fsm.ChecksumPlain),
		bounds:  "not with version 2, which has one form", example: "auto",
		doc: "of version 3 over IPv4: as the routers outside have it, as keepalived has it, or as RFC 9568 (5.2.8) " +
			"has it. auto begins as keepalived"},
	{name: "password", kind: kindSecret, also: []string{"auth_pass"},
		bounds: "1 to 8 bytes; with version 2 or both", example: "secret", off: true,
		doc: "the simple password of version 2 (RFC 2338), in clear text on the wire and in the replicated " +
			"document"},
	{name: "unicast", kind: kindAddress, form: list, in: peerKeys, none: "multicast",
		do: "write [10.0.0.2, 10.0.0.3]", also: []string{"unicast_peer"},
		bounds: "a peer for each family of the group", example: "[]",
		doc: "speak to these routers instead of the multicast group. This node's own address is passed over"},
	{name: "outranked", kind: kindWord, choices: choose(fsm.OutrankedYield, fsm.OutrankedHold),
		cluster: "a router of its own always gives way to a better one (RFC 9568, section 6.4)", example: "yield",
		doc: "what the owner does when a router outside has a better claim: stay Backup, or keep the addresses " +
			"beside it (two answer, and an alarm)"},
}}

var peerKeys = &section{path: "vips.NAME.vrrp.unicast[]", flow: true,
	example: "10.0.0.8, or {address: 10.0.0.8, min_ttl: 255}", keys: []key{
		{name: "address", field: "Addr", kind: kindAddress, parse: parsed(values.Router),
			need: "write address: with that of the router", example: "10.0.0.8", doc: "the router's own address"},
		{name: "min_ttl", kind: kindInteger, least: 1, most: 255, def: "1",
			do: "write 255 for routers on the same link only, or leave the key out for 1", example: "255",
			doc: "its adverts must come with this TTL or a higher one; 255: it is on the same link"},
		{name: "max_ttl", kind: kindInteger, least: 1, most: 255, def: "255",
			do:  "write 255 for routers on the same link only, or leave the key out for 255",
			doc: "and with this one or a lower"},
	}}

var hookKeys = &section{path: "hooks", keys: []key{
	{name: "active", kind: kindText, form: program, also: []string{"notify_master", "master"},
		bounds: "absolute path; up to 256 words; no shell", example: "[/usr/local/bin/cloud-ip, attach]",
		doc: "run when this node has begun to answer for the group"},
	{name: "backup", kind: kindText, form: program, also: []string{"notify_backup"},
		bounds: "as active", example: "[/usr/local/bin/cloud-ip, detach]",
		doc: "run when it no longer does, or is ready to take over"},
	{name: "fault", kind: kindText, form: program, also: []string{"notify_fault"},
		bounds: "as active", example: "[/usr/local/bin/alarm]", doc: "run when it could not hold the group"},
	{name: "timeout", kind: kindDuration, shortest: 10 * time.Millisecond, longest: time.Hour,
		def: "30s", doc: "the program and what it has started are killed then"},
}}

var checkKeys = &section{path: "checks.NAME", single: true,
	some: []string{"http", "tcp", "icmp", "command", "process", "file", "systemd"}, keys: []key{
		{name: "http", kind: kindURL, in: httpKeys, bounds: "http:// or https://",
			example: "http://127.0.0.1/healthz",
			doc: "passes if a GET is answered with the status. Redirects are not followed. http://:8080/ without a host asks the " +
				"node's own address"},
		{name: "tcp", kind: kindHostPort, bounds: "an address or name; IPv6 in brackets",
			example: "\"127.0.0.1:5432\"", off: true, doc: "passes if it accepts a connection"},
		{name: "icmp", kind: kindHost, bounds: "an address or name", example: "10.0.0.254", off: true,
			doc: "passes if it answers an echo request"},
		{name: "command", kind: kindText, form: program, in: commandKeys, also: []string{"script"},
			bounds: "absolute path; up to 256 words; no shell", example: "[/usr/local/bin/check-database, --fast]",
			off: true, doc: "passes if the program ends with 0. What it has started is killed with it at the timeout"},
		{name: "process", kind: kindText, parse: judged(values.Process),
			bounds: "a name without directory", example: "nginx", off: true,
			doc: "passes if a process of this program runs"},
		{name: "file", kind: kindPath, in: fileKeys, example: "/run/app/ready", off: true,
			doc: "passes if the file can be read"},
		{name: "systemd", kind: kindText, parse: judged(values.Unit), bounds: "with its type",
			example: "nginx.service", off: true, doc: "passes if the unit is active"},
		{name: "interval", kind: kindDuration, shortest: 100 * time.Millisecond, longest: time.Hour,
			def: "1s", doc: "from one run to the next"},
		{name: "timeout", kind: kindDuration, shortest: 10 * time.Millisecond, longest: 10 * time.Minute,
			none: "500ms, or interval if that is shorter", otherwise: defaultTimeout,
			do: "write 500ms, or leave the key out", example: "500ms", doc: "a run that takes longer fails"},
		{name: "rise", kind: kindInteger, least: 1, most: 100, def: "2",
			doc: "so many passes in a row make a failing check pass"},
		{name: "fall", kind: kindInteger, least: 1, most: 100, def: "3",
			doc: "so many failures in a row make a passing one fail"},
		{name: "weight", kind: kindInteger, least: -254, most: 254, def: "0",
			do: adjustWeight,
			doc: "0: a node that fails is not given the group, and an owner that fails loses it to one that passes, " +
				"serving until then. Else added to the node's priority: a positive one while it passes, a negative one " +
				"while it fails"},
	}}

var httpKeys = &section{path: "checks.NAME.http",
	example: "http://127.0.0.1/ or {url: http://127.0.0.1/, status: 200}", keys: []key{
		{name: "url", kind: kindURL, need: "write url: http://127.0.0.1/ with the page to ask for",
			bounds: "http:// or https://", example: "https://127.0.0.1:8443/healthz", doc: "the page to ask for"},
		{name: "host", kind: kindHost, parse: judged(values.HostHeader), none: "that of the URL",
			example: "www.example.org", doc: "Host header, and the name that the certificate must have"},
		{name: "status", as: asStatus, kind: kindStatus, least: 100, most: 599, none: "[200, 299]",
			otherwise: defaultStatus, example: "[200, 399]", doc: "the status that passes"},
		{name: "match", kind: kindRegexp, bounds: "up to 4096 bytes, not empty", example: "'^ok'",
			doc: "it is also found in the first 64 KiB of the body"},
		{name: "ca", kind: kindPath, none: "the system's certificates",
			bounds: "https only, not with insecure", example: "/etc/quorate/web-ca.pem",
			doc: "the certificate is signed by one of this file"},
		{name: "insecure", kind: kindBool, def: "false", bounds: "https only", example: "true",
			doc: "whatever the certificate says"},
	}}

var commandKeys = &section{path: "checks.NAME.command", keys: []key{
	{name: "argv", kind: kindText, form: program, need: "write argv: [/path/of/program, argument]",
		bounds: "absolute path; up to 256 words; no shell", example: "[/usr/local/bin/check-database, --fast]",
		doc: "the program and its arguments"},
	{name: "user", kind: kindUser, none: "the daemon's",
		bounds: "a user of the host, by name or number", example: "nobody", doc: "whom it runs as"},
}}

var fileKeys = &section{path: "checks.NAME.file",
	example: "/run/ready or {path: /run/ready, match: ok}", keys: []key{
		{name: "path", kind: kindPath,
			need: "write path: with the file to read", example: "/run/app/state", doc: "the file to read"},
		{name: "match", kind: kindRegexp, bounds: "up to 4096 bytes, not empty", example: "'^ready'",
			doc: "it is also found in the first 64 KiB"},
	}}
