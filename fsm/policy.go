package fsm

import (
	"strconv"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
)

// DefaultNodePriority is the priority of a node that is not listed in Group.Priority.
const DefaultNodePriority = 100

// A Preempt controls whether a better node takes a group over from an owner that is still serving
// it. In a cluster it applies to PlacementPriority, where a higher score is better, and to
// PlacementSpread, where a lower load is better. It also applies with election: vrrp.
type Preempt struct {
	Yes bool
	// Delay is how long a better node must have been eligible before the group moves to it. With
	// election: vrrp it is counted from the first advert of the lower-priority router. It ranges
	// from 0 to 1 h, and can be set only if preemption is enabled (the field Yes).
	Delay time.Duration
}

// configValue returns the setting as written in a configuration file.
func (p Preempt) configValue() string {
	if p.Yes && p.Delay != 0 {
		return p.Delay.String()
	}
	return strconv.FormatBool(p.Yes)
}

// A QuorumLossPolicy is the policy for an owner whose lease is no longer confirmed by a majority.
type QuorumLossPolicy uint8

const (
	_                 QuorumLossPolicy = iota
	QuorumLossRelease                  // release the VIPs when the lease expires; at most one node serves
	// Keep the VIPs without a confirmed lease; the other side of a partition may elect a second
	// owner.
	QuorumLossHold
)

// String returns the policy as written in a configuration file.
func (q QuorumLossPolicy) String() string { return enum.Name(q, "quorum-loss", "release", "hold") }

// An AllFailPolicy is the policy for a group whose health checks fail on every node.
type AllFailPolicy uint8

const (
	_              AllFailPolicy = iota
	AllFailKeep                  // keep the owner, since a check may be wrong on all nodes at once
	AllFailRelease               // leave the group without an owner until a node passes
)

// String returns the policy as written in a configuration file.
func (a AllFailPolicy) String() string { return enum.Name(a, "all-fail", "keep", "release") }

// A TrackedInterface makes a group's placement depend on an interface in addition to those that
// carry its VIPs.
type TrackedInterface struct {
	Interface string
	// Weight ranges from -254 to 254. A positive weight is added to the node's priority while the
	// interface can carry traffic, and a negative one while it cannot. With zero, a node on which
	// the interface is down is ineligible for the group.
	Weight int
}

// A Check is a health check that members run locally. Exactly one of the fields from HTTP to
// Systemd is set.
type Check struct {
	Name    string
	Part    string        `json:",omitempty"` // see Group.Part
	HTTP    *HTTPCheck    `json:",omitempty"`
	TCP     string        `json:",omitempty"` // host:port; passes if a connection is accepted
	ICMP    string        `json:",omitempty"` // address or host name; passes on an echo reply
	Command *CommandCheck `json:",omitempty"`
	Process string        `json:",omitempty"` // program name; passes while such a process runs
	File    *FileCheck    `json:",omitempty"`
	Systemd string        `json:",omitempty"` // unit name; passes while the unit is active

	Interval time.Duration // time between the starts of two runs, 100 ms to 1 h
	Timeout  time.Duration // a run that takes longer fails; 10 ms to 10 min
	Rise     int           // consecutive successes needed to become healthy, 1 to 100
	Fall     int           // consecutive failures needed to become unhealthy, 1 to 100
	// Weight works like TrackedInterface.Weight. With zero, a node that fails the check is
	// ineligible for the group.
	Weight int

	// SelectsRole marks a health check that is expected to fail on standby nodes, such as a test
	// for the primary of a database. See RequiresRole for its effect on placement.
	SelectsRole bool `json:",omitempty"`
	// OwnerOnly makes the health check run only on the node that holds the group, for a service
	// that the active hook starts.
	OwnerOnly bool `json:",omitempty"`
	// StartPeriod is how long an OwnerOnly health check may fail after a takeover, until it first
	// passes. It ranges from 1 s to 1 h, and is zero for any other health check.
	StartPeriod time.Duration `json:",omitempty"`
}

// An HTTPCheck passes if the response status is in range and, when Match is set, the body matches.
type HTTPCheck struct {
	URL                  string `secret:"url"` // the scheme must be http or https
	Host                 string // Host header and TLS server name; defaults to the URL's host
	StatusMin, StatusMax int    // accepted status codes, within 100 to 599
	// Optional RE2 regular expression, searched for in the first 64 KiB of the body.
	Match    string
	CA       string // file of trusted certificates; defaults to the system roots
	Insecure bool   // skip certificate verification
}

// A CommandCheck passes if the program exits with status 0.
type CommandCheck struct {
	Argv []string `secret:"arguments"`
	User string   // user to run as; defaults to the daemon's user
	// KeepChildren lets the program's background processes continue after it has exited. They are
	// still killed at the timeout.
	KeepChildren bool `json:",omitempty"`
}

// A FileCheck passes if the file is readable and, when Match is set, its first 64 KiB match.
type FileCheck struct {
	Path  string
	Match string // optional RE2 regular expression
}
