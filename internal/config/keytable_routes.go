package config

import (
	"math"

	"github.com/quorate/quorate/internal/config/values"
)

// routeKeys defines the keys of a route that a group installs.
var routeKeys = &section{
	path:       "vips.NAME.routes[]",
	flow:       true,
	requireAny: []string{"via", "interface"},
	example:    "{to: 192.0.2.0/24, via: 10.0.0.254}",
	keys: []key{
		{
			name:         "to",
			kind:         kindNetwork,
			parse:        withParser(values.ParseRouteDestination),
			requiredHint: "add to: with the destination, such as 192.0.2.0/24, or 0.0.0.0/0 for a default route",
			aliases:      []string{"dst", "destination", "network"},
			example:      "192.0.2.0/24",
			doc: "the destination network. For a default route, use 0.0.0.0/0, ::/0, or default, which takes the " +
				"address family of the next hop",
		},
		{
			name:        "via",
			kind:        kindAddress,
			parse:       withParser(values.ParseNextHop),
			aliases:     []string{"gw", "gateway", "nexthop"},
			constraints: "same address family as to; required if interface is omitted",
			example:     "10.0.0.254",
			doc:         "the next hop. Omit it for a directly connected network",
		},
		{
			name:        "interface",
			kind:        kindInterface,
			defaultText: "the interface whose subnet contains via",
			aliases:     []string{"dev", "device"},
			constraints: "required if via is omitted or link-local, or if onlink is set",
			example:     "eth0",
			doc:         "the outgoing interface",
		},
		{
			name:        "source",
			kind:        kindAddress,
			parse:       withParser(values.ParseRouteSource),
			defaultText: "chosen by the kernel",
			aliases:     []string{"src"},
			constraints: "a VIP of the group",
			example:     "10.0.0.200",
			doc:         "the source address for traffic that originates on this host",
		},
		{
			name:        "table",
			kind:        kindTable,
			minValue:    1,
			maxValue:    math.MaxUint32,
			defaultText: "254, the main table",
			hint:        "use another table, or omit the key for the main table",
			constraints: "not 255",
			example:     "100",
			doc:         "the routing table",
		},
		{
			name:        "metric",
			kind:        kindUint32,
			minValue:    1,
			maxValue:    math.MaxUint32,
			defaultText: "the kernel's default",
			hint:        "use 1 or more, or omit the key for the kernel's default",
			aliases:     []string{"preference"},
			example:     "10",
			doc:         "the route metric. Among routes to the same network, the lowest metric wins",
		},
		{
			name:        "onlink",
			kind:        kindBool,
			def:         "false",
			constraints: "requires via and interface",
			example:     "true",
			doc:         "treat the next hop as directly connected even if it is outside the interface's subnets",
		},
	},
}

// ruleKeys defines the keys of a policy routing rule that a group installs.
var ruleKeys = &section{
	path:       "vips.NAME.rules[]",
	flow:       true,
	requireAny: []string{"from", "to", "interface", "mark"},
	example:    "{from: 10.0.0.200/32, table: 100}",
	keys: []key{
		{
			name:        "from",
			kind:        kindNetwork,
			parse:       withParser(values.ParseRuleSelector),
			defaultText: "any",
			aliases:     []string{"src"},
			constraints: "one of from, to, interface and mark is required",
			example:     "10.0.0.200/32",
			doc:         "match traffic from this network",
		},
		{
			name:        "to",
			kind:        kindNetwork,
			parse:       withParser(values.ParseRuleSelector),
			defaultText: "any",
			aliases:     []string{"dst"},
			constraints: "same address family as from",
			example:     "198.51.100.0/24",
			doc:         "match traffic to this network",
		},
		{
			name:        "interface",
			kind:        kindInterface,
			parse:       withValidator(values.CheckIncomingInterface),
			defaultText: "any",
			aliases:     []string{"iif", "dev", "device"},
			example:     "eth0",
			doc:         "match traffic that arrives on this interface; lo matches locally generated traffic",
		},
		{
			name:        "mark",
			kind:        kindMark,
			minValue:    1,
			maxValue:    math.MaxUint32,
			defaultText: "any",
			hint:        "use the mark that the firewall sets, or omit the key to match any",
			aliases:     []string{"fwmark"},
			constraints: "may be hexadecimal",
			example:     "0x64",
			doc:         "match traffic with this firewall mark",
		},
		{
			name:         "table",
			kind:         kindTable,
			minValue:     1,
			maxValue:     math.MaxUint32,
			hint:         "use the table that contains the group's routes, such as 100",
			requiredHint: "add table: with the number of the routing table",
			aliases:      []string{"lookup"},
			constraints:  "not 255",
			example:      "100",
			doc:          "the routing table for matching traffic",
		},
		{
			name:        "priority",
			kind:        kindUint32,
			minValue:    1,
			maxValue:    math.MaxInt32,
			defaultText: "chosen by the kernel",
			hint: "omit the key to let the kernel place the rule before the existing ones; priority 0 is reserved for " +
				"the kernel's local rule",
			aliases: []string{"pref", "preference", "prio"},
			example: "100",
			doc:     "the rule priority. Rules are evaluated in ascending order",
		},
	},
}
