package shadow

import "time"

// A Report is what a shadow saw from its beginning to its end.
type Report struct {
	Node     string        `json:"node"`              // the node's name
	Cluster  string        `json:"cluster,omitempty"` // the cluster of the shadows
	Election string        `json:"election"`          // raft or vrrp
	From     time.Time     `json:"from"`              // when the shadow began to watch
	Until    time.Time     `json:"until"`             // when this report was made
	Groups   []GroupReport `json:"groups"`            // what it saw of each group
}

// A GroupReport is a Report's part of one group. What is not counted as agreed, differed
// or nobody was before anything could be said.
type GroupReport struct {
	Group       string   `json:"group"`     // the group's name
	Addresses   []string `json:"addresses"` // with their prefix lengths
	ActualOwner string   `json:"really"`    // who had it at the end; empty if nobody was heard
	// who would have had it at the end; empty if nobody, or with election: vrrp another router
	PredictedOwner string `json:"would"`
	// at the end: agreed, differs, nobody (was heard) or open (nothing can be said)
	Verdict     string       `json:"verdict"`
	AgreedMS    float64      `json:"agreed_ms"`   // for how long it was where quorate would have had it
	DifferedMS  float64      `json:"differed_ms"` // for how long it was elsewhere
	NobodyMS    float64      `json:"nobody_ms"`   // for how long nobody was heard to have it
	Priority    uint8        `json:"priority"`    // the priority that quorate's adverts would have
	Routers     []Router     `json:"heard"`       // the routers that claimed it, the highest priority first
	Differences []Difference `json:"differences"` // the times in which it was not where quorate would have had it
	Changes     []Change     `json:"changes"`     // its real moves
	Decisions   []Decision   `json:"decisions"`   // the moves that quorate would have made
	Overlaps    []Overlap    `json:"two_hosts"`   // the times in which two hosts had it
	Omitted     int          `json:"left_out"`    // how many entries were left out, because a list has at most 500
}

// A Router is one that claimed a group.
type Router struct {
	Address  string `json:"address"`        // the source address of its adverts
	Node     string `json:"node,omitempty"` // its name, if it is a node
	Priority uint8  `json:"priority"`       // the highest that was heard
}

// A Difference is a time in which somebody had a group who would not have had it.
type Difference struct {
	At             time.Time `json:"at"`     // when it began
	Until          time.Time `json:"until"`  // when it ended
	ActualOwner    string    `json:"really"` // the host that had the group
	PredictedOwner string    `json:"would"`  // the node that would have had it
}

// A Change is one of who really had a group; empty: nobody was heard. Would is who would
// have had it then.
type Change struct {
	At             time.Time `json:"at"`    // when it happened
	From           string    `json:"from"`  // empty if nobody was heard
	To             string    `json:"to"`    // empty if nobody was heard
	PredictedOwner string    `json:"would"` // who would have had it then
}

// A Decision is one of quorate's: who would have had the group from then on.
type Decision struct {
	At     time.Time `json:"at"`               // when it was made
	From   string    `json:"from"`             // the last owner
	To     string    `json:"to"`               // the new owner
	Reason string    `json:"reason,omitempty"` // docs/observability.md lists the reasons
}

// A TwoHosts is a time in which two hosts had a group at once.
type Overlap struct {
	At    time.Time `json:"at"`    // when it began
	Until time.Time `json:"until"` // when it ended
	Hosts []string  `json:"who"`   // both hosts
}
