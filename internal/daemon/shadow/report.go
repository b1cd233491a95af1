package shadow

import "time"

// A Report contains everything that a node observed in shadow mode, a dry run in which quorate
// makes its decisions but serves no VIP.
type Report struct {
	Node     string        `json:"node"`              // the name of this node
	Cluster  string        `json:"cluster,omitempty"` // the name of the shadow cluster
	Election string        `json:"election"`          // the election mode: raft or vrrp
	From     time.Time     `json:"from"`              // when the observation began
	Until    time.Time     `json:"until"`             // when this report was created
	Groups   []GroupReport `json:"groups"`            // the observations for each group
}

// A GroupReport compares the actual owner of one group with the owner that quorate would have
// chosen. AgreedMS, DifferedMS and NobodyMS exclude the time during which no verdict was possible
// yet.
type GroupReport struct {
	Group     string   `json:"group"`     // the name of the group
	Addresses []string `json:"addresses"` // the VIPs, with their prefix lengths
	// The host that held the group at the end; empty if none was seen.
	ActualOwner string `json:"really"`
	// The node that quorate would have chosen to hold the group at the end of the run. It is empty
	// if there is none or if, with election: vrrp, another router would have won.
	PredictedOwner string `json:"would"`
	// the final verdict: agreed, differs, nobody (no holder was seen) or open (not known yet)
	Verdict string `json:"verdict"`
	// How long the group was on the node that quorate would have chosen.
	AgreedMS float64 `json:"agreed_ms"`
	// How long the group was on a host that quorate would not have chosen.
	DifferedMS float64 `json:"differed_ms"`
	NobodyMS   float64 `json:"nobody_ms"` // how long no host was seen to hold the group
	Priority   uint8   `json:"priority"`  // the priority that quorate's adverts would have
	// The routers that advertised the group, highest priority first.
	Routers []Router `json:"heard"`
	// The periods in which the group was not on the node that quorate would have chosen.
	Differences []Difference `json:"differences"`
	Changes     []Change     `json:"changes"` // the actual changes of owner
	// The changes of owner that quorate would have made.
	Decisions []Decision `json:"decisions"`
	Overlaps  []Overlap  `json:"two_hosts"` // the periods in which two hosts held the group
	// The number of entries omitted because each list is limited to 500.
	Omitted int `json:"left_out"`
}

// A Router is a VRRP router that advertised a group.
type Router struct {
	Address  string `json:"address"`        // the source address of its adverts
	Node     string `json:"node,omitempty"` // its node name, if it is a node of the shadow cluster
	Priority uint8  `json:"priority"`       // the highest priority that it advertised
}

// A Difference is a period in which a group's actual owner differed from the predicted one.
type Difference struct {
	At             time.Time `json:"at"`     // when the period began
	Until          time.Time `json:"until"`  // when the period ended
	ActualOwner    string    `json:"really"` // the host that held the group
	PredictedOwner string    `json:"would"`  // the node that would have held the group
}

// A Change is a change of a group's actual owner.
type Change struct {
	At             time.Time `json:"at"`    // when the owner changed
	From           string    `json:"from"`  // the previous owner; empty if none was seen
	To             string    `json:"to"`    // the new owner; empty if none was seen
	PredictedOwner string    `json:"would"` // the node that would have held the group at that time
}

// A Decision is a change of owner that quorate would have made.
type Decision struct {
	At   time.Time `json:"at"`   // when the decision was made
	From string    `json:"from"` // the previous owner
	To   string    `json:"to"`   // the new owner
	// The reason for the change, as listed in docs/reasons.md.
	Reason string `json:"reason,omitempty"`
}

// An Overlap is a period in which two hosts held a group at the same time.
type Overlap struct {
	At    time.Time `json:"at"`    // when the period began
	Until time.Time `json:"until"` // when the period ended
	Hosts []string  `json:"who"`   // the hosts that held the group
}
