package api

// VRRP says which VRRP routers a node hears, what it sends itself, and what does not match.
type VRRP struct {
	Node    string       `json:"node"`    // the node that answered
	Routers []VRRPRouter `json:"routers"` // the virtual routers of this node
	// the virtual routers of other hosts, by device, family, VRID and address
	Neighbours []VRRPNeighbour `json:"neighbours"`
	Accepted   uint64          `json:"accepted"` // how many adverts counted
	Refused    []VRRPRefusal   `json:"refused"`  // packets that did not count, by reason, the most frequent one first
	Overruns   uint64          `json:"overruns"` // packets that the kernel dropped because they came too fast
	// packets that were dropped because there were too many senders to remember
	SenderOverflows uint64 `json:"crowded"`
}

// A VRRPRouter is one virtual router of this node: one for each group, device and address family.
type VRRPRouter struct {
	Group      string   `json:"group"`       // the group to which it belongs
	Device     string   `json:"device"`      // the device by which its adverts leave
	Family     string   `json:"family"`      // ipv4 or ipv6
	VRID       uint8    `json:"vrid"`        // the virtual router id
	State      string   `json:"state"`       // Initialize, Backup or Active
	Version    string   `json:"version"`     // 2, 3 or both
	Priority   uint8    `json:"priority"`    // the priority that its adverts state
	IntervalMS float64  `json:"interval_ms"` // the time between two adverts
	Addresses  []string `json:"addresses"`   // the addresses in its adverts
	Password   bool     `json:"password"`    // its version 2 adverts have a password
	// the source address of its adverts; empty if it can send none at present
	Source    string            `json:"source"`
	Listening bool              `json:"listening"`       // it can hear adverts
	To        []VRRPDestination `json:"to"`              // where its adverts go: the multicast group, or each unicast peer
	MAC       string            `json:"mac,omitempty"`   // the virtual MAC address, with vmac
	Rival     *VRRPRival        `json:"rival,omitempty"` // the router outside the cluster that outranks this one
}

// A VRRPDestination is where a virtual router's adverts go.
type VRRPDestination struct {
	Address     string `json:"address"`      // a unicast peer, or the multicast group
	Checksum    string `json:"checksum"`     // the form of the checksum: pseudo-header, plain or group-pseudo-header
	Mirrored    bool   `json:"mirrored"`     // the form follows the other router (checksum: auto)
	LearnedFrom string `json:"of,omitempty"` // the router from which the form was learned; absent if none was heard yet
}

// A VRRPRival is a router with a better claim.
type VRRPRival struct {
	Address  string `json:"address"`  // the source address of its adverts
	Priority uint8  `json:"priority"` // the priority that its adverts state
	Held     bool   `json:"held"`     // this node answers all the same (outranked: hold)
}

// A VRRPNeighbour is a virtual router of another host, once for each version that it sends. Fields that its dialect does not have
// are empty.
type VRRPNeighbour struct {
	Device    string `json:"device"`        // the device on which it is heard
	Family    string `json:"family"`        // ipv4 or ipv6
	VRID      uint8  `json:"vrid"`          // 0 if the packet was too short to have one
	Address   string `json:"address"`       // the source address of its packets
	MAC       string `json:"mac,omitempty"` // the hardware address from which they come
	InCluster bool   `json:"insider"`       // it is another node of this cluster
	Dialect   string `json:"dialect"`       // vrrp, carp or unreadable
	// it counts as Active, because it was heard lately and has not let go
	Active      bool               `json:"speaking"`
	Version     uint8              `json:"version,omitempty"`      // the version of VRRP that it speaks
	Priority    *uint8             `json:"priority,omitempty"`     // only with VRRP; 0 means that it lets go
	IntervalMS  float64            `json:"interval_ms,omitempty"`  // the time between two adverts, as these state it
	Addresses   []string           `json:"addresses,omitempty"`    // the virtual addresses that its adverts list
	Checksum    string             `json:"checksum,omitempty"`     // the form of its adverts' checksum
	Auth        string             `json:"auth,omitempty"`         // the authentication of its version 2 adverts
	FirstAgoMS  float64            `json:"first_ago_ms"`           // how long ago it was first heard
	LastAgoMS   float64            `json:"last_ago_ms"`            // how long ago it was last heard
	Adverts     uint64             `json:"adverts"`                // how many of its packets could be read
	Refused     uint64             `json:"refused"`                // how many of its packets did not count
	LastRefusal *VRRPRefusalReason `json:"last_refusal,omitempty"` // the last packet that did not count
	Differences []VRRPDifference   `json:"differences,omitempty"`  // what does not match a group of this cluster
}

// A VRRPWhy says why a packet was refused.
type VRRPRefusalReason struct {
	Reason string  `json:"reason"` // a fixed name, such as checksum
	Text   string  `json:"text"`   // the reason, for people
	AgoMS  float64 `json:"ago_ms"` // the time since that packet
}

// A VRRPDifference is one thing in which a neighbour does not match a group of this cluster.
type VRRPDifference struct {
	Group  string `json:"group"` // the group with which it does not match
	Field  string `json:"field"` // a fixed name, such as interval
	Local  string `json:"here"`  // the value on this node
	Remote string `json:"there"` // the value of the other router
	// one of the two refuses the other's adverts because of it, so that both become Active
	Incompatible bool   `json:"breaks"`
	Advice       string `json:"advice"` // what follows from it, and what to do
}

// A VRRPRefusal says how many packets were refused for one reason, and describes the last of them.
type VRRPRefusal struct {
	Reason  string  `json:"reason"`        // a fixed name, such as checksum
	Count   uint64  `json:"count"`         // how many packets were refused for this reason
	Device  string  `json:"device"`        // where the last of them came in; the fields below are about that one too
	VRID    uint8   `json:"vrid"`          // the virtual router id in the last packet
	Address string  `json:"address"`       // the source address of the last packet
	MAC     string  `json:"mac,omitempty"` // the hardware address from which it came
	Text    string  `json:"text"`          // the reason, for people
	AgoMS   float64 `json:"ago_ms"`        // the time since the last packet
}
