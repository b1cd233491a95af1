package arch

// basePackages lists the packages of layerBase, sorted by path.
var basePackages = []packageSpec{
	{
		path:        "fsm",
		layer:       layerBase,
		pure:        true,
		peerImports: []string{"internal/util/enum", "internal/util/slicesx", "internal/util/humanize"},
		purpose:     "the replicated state machine and the placement of groups on nodes",
	},
	{
		path:    "internal/initsys",
		layer:   layerBase,
		pure:    true,
		purpose: "the wording of advice that depends on the init system",
	},
	{
		path:    "internal/protocol",
		layer:   layerBase,
		pure:    true,
		purpose: "the values on which all nodes and a shared witness must agree",
	},
	{
		path:    "internal/util/checksum",
		layer:   layerBase,
		pure:    true,
		purpose: "the Internet checksum (RFC 1071)",
	},
	{
		path:    "internal/util/enum",
		layer:   layerBase,
		pure:    true,
		purpose: "String methods for enumerations",
	},
	{
		path:    "internal/util/humanize",
		layer:   layerBase,
		pure:    true,
		purpose: "human-readable durations, counts and lists",
	},
	{
		path:    "internal/util/mapsx",
		layer:   layerBase,
		pure:    true,
		purpose: "generic map functions that the standard library lacks",
	},
	{
		path:    "internal/util/netipx",
		layer:   layerBase,
		pure:    true,
		purpose: "functions on IP prefixes that the standard library lacks",
	},
	{
		path:    "internal/util/pace",
		layer:   layerBase,
		pure:    true,
		purpose: "the arithmetic of exponential backoff and of rate limits",
	},
	{
		path:    "internal/util/slicesx",
		layer:   layerBase,
		pure:    true,
		purpose: "generic slice functions that the standard library lacks",
	},
	{
		path:        "vipctl/internal/tcpsegment",
		layer:       layerBase,
		pure:        true,
		peerImports: []string{"internal/util/checksum"},
		purpose:     "IP packets with an empty TCP segment",
	},
}
