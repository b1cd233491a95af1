package arch

// purePackages lists the packages of layerPure, sorted by path.
var purePackages = []packageSpec{
	{
		path:    "election",
		layer:   layerPure,
		pure:    true,
		purpose: "the lease protocol, failure detection and election timing",
	},
	{
		path:        "internal/backlog",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"internal/raftentry"},
		purpose:     "the sealed log entries that a shared witness stores for a host that lacks them",
		externalImports: map[string]string{
			"github.com/hashicorp/raft": "only its RPC types are used",
			"io":                        "messages are encoded to and decoded from the caller's streams",
		},
	},
	{
		path:        "internal/checktrial",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"internal/nodestatus"},
		purpose:     "whether the health checks of a configuration change would take down a group",
	},
	{
		path:        "internal/eligibility",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election"},
		purpose:     "the reasons why a node cannot or should not hold a group",
	},
	{
		path:    "internal/finding",
		layer:   layerPure,
		pure:    true,
		purpose: "the IDs of the findings, and their scale of severity",
	},
	{
		path:        "internal/linktopo",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"vipctl"},
		purpose:     "the layer 2 topology of a host's interfaces",
		externalImports: map[string]string{
			"github.com/vishvananda/netlink": "only its interface types are used; no request is sent",
			"golang.org/x/sys/unix":          "only its flag constants are used",
		},
	},
	{
		path:        "internal/nodestatus",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election", "internal/eligibility", "internal/finding", "internal/paths/pathstate"},
		purpose:     "the JSON types of quorate status",
	},
	{
		path:        "internal/paths/pathstate",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election"},
		purpose:     "the choice between two networks to a peer",
	},
	{
		path:        "internal/placement",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election", "internal/eligibility"},
		purpose:     "the leader's decision: the moves that it makes, and those that it withholds",
	},
	{
		path:    "internal/raftentry",
		layer:   layerPure,
		pure:    true,
		purpose: "positions and checksums of Raft log entries",
		externalImports: map[string]string{
			"github.com/hashicorp/raft": "only its type for log entries is used",
		},
	},
	{
		path:        "internal/votes",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election"},
		purpose:     "the rules for which nodes vote, and for a node at a new address",
	},
	{
		path:        "vipctl",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election"},
		purpose:     "address reconciliation, the announcement schedule, and ARP and NA frames",
		externalImports: map[string]string{
			"github.com/mdlayher/arp":      "encodes ARP packets; its Client, which opens sockets, is not used",
			"github.com/mdlayher/ethernet": "only encodes Ethernet frames",
			"github.com/mdlayher/ndp":      "encodes neighbor advertisements; its Conn, which opens sockets, is not used",
		},
	},
	{
		path:        "vipctl/hello",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election"},
		purpose:     "detection of whether an interface reaches its LAN",
	},
	{
		path:        "vrrpcompat",
		layer:       layerPure,
		pure:        true,
		peerImports: []string{"election"},
		purpose:     "VRRP packets, timers and state machines",
	},
}
