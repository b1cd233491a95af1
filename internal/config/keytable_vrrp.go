package config

import (
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/values"
)

// vrrpKeys defines a group's VRRP settings.
var vrrpKeys = &section{path: "vips.NAME.vrrp", keys: []key{
	{
		name:         "id",
		kind:         kindInteger,
		minValue:     1,
		maxValue:     255,
		hint:         "use the same virtual router ID as the other VRRP routers of this group",
		requiredHint: "add id: with the virtual router ID (1 to 255), or omit vrrp to send no adverts",
		aliases:      []string{"virtual_router_id", "vrid"},
		constraints:  "unique per link and address family",
		example:      "51",
		doc:          "the virtual router ID (VRID). It must match that of the other VRRP routers",
	},
	{
		name:         "interface",
		kind:         kindInterface,
		defaultText:  "the interface of the VIPs",
		constraints:  "not lo; not with vmac",
		example:      "eth1",
		commentedOut: true,
		doc: "send and receive the adverts on this interface, and list the VIPs of all interfaces in them. A node " +
			"on which this interface is down cannot hold the group",
	},
	{
		name:        "version",
		accessor:    versionAccessor,
		kind:        kindVersion,
		choices:     choiceList[stringChoice]("2", "3", bothVersions),
		def:         "3",
		hint:        "use 3, or omit the key",
		constraints: "2 supports only IPv4; both requires an IPv4 VIP",
		doc:         "the VRRP version. With both, IPv4 adverts are sent and accepted in versions 2 and 3",
	},
	{
		name:         "priority",
		accessor:     priorityAccessor,
		kind:         kindVRRPPriority,
		entryNoun:    "node",
		minValue:     1,
		maxValue:     254,
		customBounds: true,
		def:          "254",
		defaultFunc:  defaultVRRPPriority,
		doc: "the advertised priority. The default outranks every backup router; 255 is reserved for the router that " +
			"owns the address. With election: vrrp it is this node's priority (1 to 255, default 100), or a " +
			"mapping from node names to priorities",
	},
	{
		name:         "interval",
		kind:         kindDuration,
		minDuration:  10 * time.Millisecond,
		maxDuration:  255 * time.Second,
		customBounds: true,
		def:          "1s",
		aliases:      []string{"advert_int"},
		constraints: "a multiple of 10ms up to 40.95s, or whole seconds with version 2; a warning if three " +
			"intervals are shorter than the lease, plus 1.5s with fence: lifetime",
		doc: "the interval between adverts",
	},
	{
		name:        "checksum",
		kind:        kindEnum,
		choices:     choiceList(fsm.ChecksumAuto, fsm.ChecksumPseudoHeader, fsm.ChecksumPlain),
		constraints: "not with version 2",
		example:     "auto",
		doc: "the checksum variant for version 3 over IPv4: learned from the other routers, with the pseudo-header as " +
			"in keepalived, or without it as in RFC 9568, section 5.2.8. auto starts with keepalived's variant",
	},
	{
		name:         "password",
		kind:         kindSecret,
		aliases:      []string{"auth_pass"},
		constraints:  "1 to 8 bytes; requires version 2 or both",
		example:      "secret",
		commentedOut: true,
		doc: "the version 2 password (RFC 2338). It is sent in clear text and stored unencrypted in the " +
			"cluster configuration",
	},
	{
		name:        "unicast",
		kind:        kindAddress,
		form:        formList,
		nested:      peerKeys,
		defaultText: "multicast",
		hint:        "use a list, such as [10.0.0.2, 10.0.0.3]",
		aliases:     []string{"unicast_peer"},
		constraints: "at least one peer for each address family of the group",
		example:     "[]",
		doc:         "send adverts to these routers instead of the multicast group. This node's own address is ignored",
	},
	{
		name:        "outranked",
		kind:        kindEnum,
		choices:     choiceList(fsm.OutrankedYield, fsm.OutrankedHold),
		clusterOnly: "a standalone VRRP router always yields to a higher priority (RFC 9568, section 6.4)",
		example:     "yield",
		doc: "the owner's behaviour when an external router wins the VRRP election: yield the VIPs, or hold them and " +
			"raise an alarm while both hosts use them",
	},
}}

// peerKeys defines the settings of a VRRP unicast peer.
var peerKeys = &section{
	path:    "vips.NAME.vrrp.unicast[]",
	flow:    true,
	example: "10.0.0.8, or {address: 10.0.0.8, min_ttl: 255}",
	keys: []key{
		{
			name:         "address",
			field:        "Addr",
			kind:         kindAddress,
			parse:        withParser(values.ParseUnicastPeer),
			requiredHint: "add address: with the IP address of the router",
			example:      "10.0.0.8",
			doc:          "the IP address of the router",
		},
		{
			name:     "min_ttl",
			kind:     kindInteger,
			minValue: 1,
			maxValue: 255,
			def:      "1",
			hint:     "use 255 to accept only routers on the same link, or omit the key for the default of 1",
			example:  "255",
			doc:      "the minimum TTL accepted in this router's adverts. 255 requires it to be on the same link",
		},
		{
			name:     "max_ttl",
			kind:     kindInteger,
			minValue: 1,
			maxValue: 255,
			def:      "255",
			hint:     "use 255, or omit the key",
			doc:      "the maximum TTL accepted in this router's adverts",
		},
	},
}
