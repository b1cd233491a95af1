package arch

// commandPackages lists the packages of layerCommand, sorted by path.
var commandPackages = []packageSpec{
	{
		path:        "cmd/quorate",
		layer:       layerCommand,
		peerImports: []string{"internal/daemon"},
		purpose:     "the daemon and its command line interface",
	},
	{
		path:    "cmd/quorate-services",
		layer:   layerCommand,
		purpose: "a Kubernetes controller that assigns VIPs to Services; a separate module",
	},
	{
		path:    "internal/daemon",
		layer:   layerCommand,
		purpose: "startup, reload and shutdown of a node's components",
	},
}
