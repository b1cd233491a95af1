package api

// VRRP describes a node's virtual routers, the other VRRP routers that it receives adverts from,
// and any mismatches between them.
type VRRP struct {
	Node    string       `json:"node"`    // the node that produced this report
	Routers []VRRPRouter `json:"routers"` // the virtual routers of this node
	// the virtual routers of other hosts, by interface, family, VRID and address
	Neighbours []VRRPNeighbour `json:"neighbours"`
	Accepted   uint64          `json:"accepted"` // the number of accepted adverts
	Refused    []VRRPRefusal   `json:"refused"`  // rejected packets by reason, most frequent first
	// Packets that the kernel dropped because they arrived too fast.
	Overruns uint64 `json:"overruns"`
	// packets that were dropped because there were too many senders to track
	SenderOverflows uint64 `json:"crowded"`
}

// A VRRPRouter is one virtual router on this node. There is one per group, interface and address
// family.
type VRRPRouter struct {
	Group      string   `json:"group"`       // the group that the router belongs to
	Device     string   `json:"device"`      // the interface on which it sends adverts
	Family     string   `json:"family"`      // ipv4 or ipv6
	VRID       uint8    `json:"vrid"`        // the virtual router id
	State      string   `json:"state"`       // Initialize, Backup or Active
	Version    string   `json:"version"`     // 2, 3 or both
	Priority   uint8    `json:"priority"`    // the priority that it advertises
	IntervalMS float64  `json:"interval_ms"` // the advertisement interval
	Addresses  []string `json:"addresses"`   // the addresses in its adverts
	Password   bool     `json:"password"`    // true if its version 2 adverts carry a password
	// the source address of this virtual router's adverts; empty if it currently cannot send any
	Source    string `json:"source"`
	Listening bool   `json:"listening"` // true if it can receive adverts
	// The destinations of its adverts: the multicast group, or each unicast peer.
	To []VRRPDestination `json:"to"`
	// The virtual MAC address, if vmac is enabled.
	MAC string `json:"mac,omitempty"`
	// The router outside the cluster that outranks this one.
	Rival *VRRPRival `json:"rival,omitempty"`
}

// A VRRPDestination is one destination of a virtual router's adverts.
type VRRPDestination struct {
	Address string `json:"address"` // a unicast peer, or the multicast group
	// The checksum variant: pseudo-header, plain or group-pseudo-header.
	Checksum string `json:"checksum"`
	// True if the variant is detected from the other router (checksum: auto).
	Mirrored bool `json:"mirrored"`
	// The router from whose adverts the checksum variant was detected; absent if none has been seen
	// yet.
	LearnedFrom string `json:"of,omitempty"`
}

// A VRRPRival is a router outside the cluster that outranks one of this node's virtual routers.
type VRRPRival struct {
	Address  string `json:"address"`  // the source address of its adverts
	Priority uint8  `json:"priority"` // the priority that it advertises
	// True if this node keeps serving the VIPs although the other router outranks it (outranked:
	// hold).
	Held bool `json:"held"`
}

// A VRRPNeighbour is a virtual router on another host. It is listed once for each protocol version
// that it sends. Fields that its protocol lacks are empty.
type VRRPNeighbour struct {
	Device string `json:"device"` // the interface on which its packets arrive
	Family string `json:"family"` // ipv4 or ipv6
	// The virtual router id; 0 if the packet was too short to contain one.
	VRID      uint8  `json:"vrid"`
	Address   string `json:"address"`       // the source address of its packets
	MAC       string `json:"mac,omitempty"` // the source MAC address of its packets
	InCluster bool   `json:"insider"`       // true if it is another node of this cluster
	Dialect   string `json:"dialect"`       // the protocol: vrrp, carp or unreadable
	// true if it is considered Active: it advertised recently and has not resigned
	Active  bool  `json:"speaking"`
	Version uint8 `json:"version,omitempty"` // the VRRP version that it sends
	// The advertised priority (VRRP only); 0 means that it is resigning.
	Priority *uint8 `json:"priority,omitempty"`
	// The advertisement interval stated in its adverts.
	IntervalMS float64 `json:"interval_ms,omitempty"`
	// The virtual addresses that its adverts list.
	Addresses []string `json:"addresses,omitempty"`
	// The checksum variant of its adverts.
	Checksum string `json:"checksum,omitempty"`
	// The authentication type of its version 2 adverts.
	Auth string `json:"auth,omitempty"`
	// The time since its first packet.
	FirstAgoMS float64 `json:"first_ago_ms"`
	// The time since its latest packet.
	LastAgoMS float64 `json:"last_ago_ms"`
	// The number of its packets that could be parsed.
	Adverts uint64 `json:"adverts"`
	// The number of packets from this router that were rejected.
	Refused     uint64             `json:"refused"`
	LastRefusal *VRRPRefusalReason `json:"last_refusal,omitempty"` // the most recent rejection
	// Settings that do not match a group of this cluster.
	Differences []VRRPDifference `json:"differences,omitempty"`
}

// A VRRPRefusalReason describes why a packet was rejected.
type VRRPRefusalReason struct {
	Reason string  `json:"reason"` // a stable identifier, such as checksum
	Text   string  `json:"text"`   // the human-readable reason
	AgoMS  float64 `json:"ago_ms"` // the time since the packet arrived
}

// A VRRPDifference is one setting in which a neighbour differs from a group of this cluster.
type VRRPDifference struct {
	Group  string `json:"group"` // the group that the neighbour differs from
	Field  string `json:"field"` // a stable identifier of the setting, such as interval
	Local  string `json:"here"`  // the value on this node
	Remote string `json:"there"` // the value on the other router
	// true if the difference makes one router reject the other's adverts, so that both become
	// Active
	Incompatible bool   `json:"breaks"`
	Advice       string `json:"advice"` // the consequence of the difference, and how to fix it
}

// A VRRPRefusal counts the packets that were rejected for one reason, and describes the latest of
// them.
type VRRPRefusal struct {
	Reason string `json:"reason"` // a stable identifier, such as checksum
	Count  uint64 `json:"count"`  // the number of packets rejected for this reason
	// The interface on which the last rejected packet arrived; the fields below also describe that
	// packet.
	Device  string  `json:"device"`
	VRID    uint8   `json:"vrid"`          // the virtual router id in the last packet
	Address string  `json:"address"`       // the source address of the last packet
	MAC     string  `json:"mac,omitempty"` // the source MAC address of the last packet
	Text    string  `json:"text"`          // the human-readable reason
	AgoMS   float64 `json:"ago_ms"`        // the time since the last packet
}
