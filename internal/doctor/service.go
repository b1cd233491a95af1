package doctor

import (
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file has the types with which doctor compares each standby with the owner. Package standby
// makes the comparison. A Service holds client addresses, so it is not part of Facts, which end up
// in the support bundle.

const (
	// FirstDynamicPort is the lowest port that is not compared. The kernel usually chooses such ports,
	// so they differ between hosts.
	FirstDynamicPort = 32768
	// MaxEndpoints limits the listeners, the used endpoints and the addresses in a Service.
	MaxEndpoints = 4096
	// MaxClients limits the clients in a Service, and the route lookups in a ServiceQuery.
	MaxClients = 256
	// MaxPortTests limits the ports that one run of doctor tests, counted once for each standby.
	MaxPortTests = 32
	// ServiceQueryTime is the longest time that a node works on a ServiceQuery.
	ServiceQueryTime = 1200 * time.Millisecond // long enough for the kernel to repeat a SYN
	// ComparisonTime is the time limit for the whole comparison, which has up to three rounds of queries.
	ComparisonTime = 5 * time.Second
)

// A ServiceQuery asks a node for its part of a comparison. It is sent only to nodes that have set
// Facts.AnswersServiceQueries.
type ServiceQuery struct {
	Describe bool         `json:"describe,omitempty"` // return the node's Service
	Clients  []netip.Addr `json:"clients,omitempty"`  // look up the route to each
	SYNs     []SYN        `json:"syns,omitempty"`     // send each
}

// Validate returns an error if the query exceeds a limit or has an invalid address.
func (q ServiceQuery) Validate() error {
	if len(q.Clients) > MaxClients || len(q.SYNs) > MaxPortTests {
		return fmt.Errorf("cannot look up %d clients and test %d ports: the maximums are %d and %d",
			len(q.Clients), len(q.SYNs), MaxClients, MaxPortTests)
	}
	for _, client := range q.Clients {
		if !client.IsValid() {
			return fmt.Errorf("cannot look up the route to %s", client)
		}
	}
	for _, syn := range q.SYNs {
		if !syn.From.IsValid() || syn.From.BitLen() != syn.To.Addr().BitLen() || syn.To.Port() == 0 {
			return fmt.Errorf("cannot send a SYN from %s to %s", syn.From, syn.To)
		}
	}
	return nil
}

// A ServiceAnswer is the reply to a ServiceQuery.
type ServiceAnswer struct {
	Service *Service `json:"service,omitempty"`
	// Unrouted lists those of the query's clients to which the node has no route.
	Unrouted []netip.Addr `json:"unrouted,omitempty"`
	SYNs     []SYNResult  `json:"syns,omitempty"`    // in the order of the query
	Problem  string       `json:"problem,omitempty"` // why there is no answer
}

// A Service describes what a node has, apart from the VIPs, to serve their clients over TCP. It has
// only ports below FirstDynamicPort.
type Service struct {
	// Listeners has the listeners on VIPs, on the host's addresses and on the wildcard addresses. A
	// socket that accepts both IPv4 and IPv6 is listed with both wildcard addresses.
	Listeners []netip.AddrPort `json:"listeners,omitempty"`
	// Used has the ports of VIPs that have a listener, and a current or recently closed connection.
	Used []netip.AddrPort `json:"used,omitempty"`
	// Clients is a sample of the clients of those ports that the node reaches through a gateway.
	Clients []Client `json:"clients,omitempty"`
	// Addresses has the host's own global addresses, by interface index.
	Addresses map[int][]netip.Prefix `json:"addresses,omitempty"`
	// DefaultRoutes has the wildcard address of each family for which the host has a default route.
	DefaultRoutes []netip.Addr `json:"default_routes,omitempty"`
	// SourceRouted has the VIPs that a routing rule selects by source address. The kernel looks up
	// routes only for a local source, so a standby cannot tell how it would route their replies.
	SourceRouted []netip.Addr `json:"source_routed,omitempty"`
}

// A Client is a host that has connected to a VIP from behind a router.
type Client struct {
	Address netip.Addr     `json:"address"`
	Of      netip.AddrPort `json:"of"`
	Gateway netip.Addr     `json:"gateway"`
}

// Wildcard returns the wildcard address of the family of a.
func Wildcard(a netip.Addr) netip.Addr {
	if a.Is4() {
		return netip.IPv4Unspecified()
	}
	return netip.IPv6Unspecified()
}

// A ListenerSet holds the addresses and ports of a host's listeners.
type ListenerSet map[netip.AddrPort]bool

// Accepts reports whether a listener would accept a connection to the address and port.
func (s ListenerSet) Accepts(to netip.AddrPort) bool {
	return s[to] || s[netip.AddrPortFrom(Wildcard(to.Addr()), to.Port())]
}

// A SYN is the first segment of a TCP connection from one node to another. The handshake is never
// completed.
type SYN struct {
	From netip.Addr     `json:"from"`
	To   netip.AddrPort `json:"to"`
}

// A SYNResult describes what became of a SYN. The zero value means that the SYN was not sent.
type SYNResult struct {
	Outcome SYNOutcome `json:"outcome,omitempty"`
	Error   string     `json:"error,omitempty"` // the kernel's error, if there was one
}

// A SYNOutcome classifies the reply to a SYN.
type SYNOutcome string

const (
	SYNAccepted   SYNOutcome = "accepted"   // a SYN-ACK
	SYNRefused    SYNOutcome = "refused"    // a reset
	SYNRejected   SYNOutcome = "rejected"   // an ICMP error
	SYNUnanswered SYNOutcome = "unanswered" // no reply
)

// A ServiceComparison is the result of comparing the standbys with the owners.
type ServiceComparison struct {
	Standbys []string // the standbys that were compared for at least one group
	// The service ports of the owners, and those of them for which a gap or an omission is reported.
	Ports, DoubtfulPorts []uint16
	Gaps                 []ServiceGap
	Omissions            []Omission
}

// A ServiceGap is something with which the owner serves its clients, and which a standby lacks.
type ServiceGap struct {
	Standby         string
	Groups          []string
	Message, Advice string
	// MayBeHarmless is set if a takeover may close the gap, or if no client is known to be affected.
	MayBeHarmless bool
	// NoReply is set if the only evidence is that packets got no reply.
	NoReply bool
}

// An Omission is a part of the comparison that could not be made.
type Omission struct{ Node, Reason string }

// DescribePorts names TCP ports for a message, as in "TCP ports 80, 443".
func DescribePorts(ports []uint16) string {
	if len(ports) == 1 {
		return fmt.Sprint("TCP port ", ports[0])
	}
	named := ports[:min(len(ports), MaxPortTests)]
	text := "TCP ports " + humanize.Join(slicesx.Map(named, func(port uint16) string { return fmt.Sprint(port) }))
	if len(named) < len(ports) {
		text += fmt.Sprintf(" and %d more", len(ports)-len(named))
	}
	return text
}
