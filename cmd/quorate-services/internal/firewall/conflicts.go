package firewall

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// A hostPort matches every local address, and so takes the same port of a VIP if its NAT rule comes
// before kube-proxy's. quorate cannot change that order. Both have the same hook priority, where
// the chain that was created last comes first, and a rule of quorate's own could not hand a
// connection to kube-proxy, because a connection gets only one destination NAT. Each instance
// therefore watches where new connections to its host's VIPs go, and the elected one reports
// conflicts.

const (
	maxConflicts = 32 // published per member, because a ConfigMap holds only 1 MiB

	// The kernel remembers a connection for at least 10 seconds after it has been closed.
	conflictScanInterval = 5 * time.Second
	// After a slow scan the next one waits this many times as long, which limits the CPU time.
	conflictScanBackoff = 100
	// endpointGrace is how long kube-proxy may take to stop using a removed endpoint.
	endpointGrace = 2 * time.Minute
	// conflictTimeout is how long a conflict is reported while the port gets no connections.
	conflictTimeout = 10 * time.Minute
)

// A Conflict is a port of a VIP whose connections go to something other than its Service.
type Conflict struct {
	VIP      netip.AddrPort `json:"vip"`
	Protocol byte           `json:"protocol"`
	Target   netip.AddrPort `json:"target"`
}

// Port returns the port that has the conflict.
func (c Conflict) Port() Port { return Port{c.VIP.Addr(), c.Protocol, c.VIP.Port()} }

// A portEndpoint is an endpoint of a Service at one port of a VIP.
type portEndpoint struct {
	port Port
	addr netip.Addr
}

// A ConflictDetector finds the ports whose new connections are not forwarded to their endpoints.
type ConflictDetector struct {
	listFlows func(each func(id uint32, f natFlow)) error
	fetch     FetchFunc

	endpoints map[portEndpoint]time.Time // when each was last listed
	// The ports and the sorted connection IDs of the previous scan. Older connections prove
	// nothing, because they outlive the removal of their endpoint.
	scanned   Backends
	flowIDs   []uint32
	listTime  time.Duration // that listFlows took
	conflicts map[Port]sighting
}

// A sighting is the last connection that went to the wrong target.
type sighting struct {
	target netip.AddrPort
	at     time.Time
}

// NewConflictDetector returns a detector that reads this host's tracked connections. It calls fetch
// before it reports a conflict, because the cache may lack a new endpoint.
func NewConflictDetector(fetch FetchFunc) *ConflictDetector {
	return &ConflictDetector{
		listFlows: listNATFlows,
		fetch:     fetch,
		endpoints: map[portEndpoint]time.Time{},
		conflicts: map[Port]sighting{},
	}
}

// NoteEndpoints records the current endpoints as valid targets. Call it before each Scan and also
// between scans, so that a short-lived endpoint is not mistaken for a conflict.
func (d *ConflictDetector) NoteEndpoints(backends Backends) {
	now := time.Now()
	for p, b := range backends {
		for _, a := range b.endpoints {
			d.endpoints[portEndpoint{p, a}] = now
		}
	}
}

func (d *ConflictDetector) isEndpoint(f natFlow) bool {
	_, found := d.endpoints[portEndpoint{f.port, f.target.Addr()}]
	return found
}

// Scan updates the conflicts from the connections to the given ports since the previous scan.
func (d *ConflictDetector) Scan(ctx context.Context, backends Backends) error {
	// Forget endpoints only afterwards, because the previous scan may be older than endpointGrace.
	isOld := func(_ portEndpoint, at time.Time) bool { return time.Since(at) > endpointGrace }
	defer maps.DeleteFunc(d.endpoints, isOld)
	maps.DeleteFunc(d.conflicts, func(p Port, s sighting) bool {
		return backends[p].services == nil || time.Since(s.at) > conflictTimeout
	})
	flows, err := d.newFlows(backends)
	if err != nil {
		return err
	}
	suspects := Backends{}
	for _, f := range flows {
		if !d.isEndpoint(f) {
			suspects[f.port] = backends[f.port]
		}
	}
	if len(suspects) > 0 {
		current, err := d.fetch(ctx, suspects)
		if err != nil {
			return err
		}
		d.NoteEndpoints(current)
	}
	for _, f := range flows {
		if d.isEndpoint(f) {
			delete(d.conflicts, f.port)
		}
	}
	for _, f := range flows {
		if !d.isEndpoint(f) {
			d.conflicts[f.port] = sighting{f.target, time.Now()}
		}
	}
	return nil
}

// ScanInterval returns the time from the start of the last Scan to that of the next.
func (d *ConflictDetector) ScanInterval() time.Duration {
	return max(conflictScanInterval, conflictScanBackoff*d.listTime)
}

// newFlows returns the connections that were opened since the previous call, to those ports that
// were passed to both calls.
func (d *ConflictDetector) newFlows(ports Backends) (flows []natFlow, err error) {
	previous, previousIDs := d.scanned, d.flowIDs
	d.scanned, d.flowIDs = nil, nil
	if len(ports) == 0 {
		return nil, nil
	}
	start := time.Now()
	distinct := map[natFlow]bool{}
	err = d.listFlows(func(id uint32, f natFlow) {
		if ports[f.port].services == nil {
			return
		}
		d.flowIDs = append(d.flowIDs, id)
		if _, old := slices.BinarySearch(previousIDs, id); !old && previous[f.port].services != nil {
			distinct[f] = true
		}
	})
	d.listTime = time.Since(start)
	if err != nil {
		return nil, fmt.Errorf("list tracked connections: %w", err)
	}
	slices.Sort(d.flowIDs)
	d.scanned = ports
	// A fixed order keeps the reported target stable if there are several.
	byTarget := func(a, b natFlow) int { return a.target.Compare(b.target) }
	return slices.SortedFunc(maps.Keys(distinct), byTarget), nil
}

// Conflicts returns at most maxConflicts conflicts, in a repeatable order.
func (d *ConflictDetector) Conflicts() (all []Conflict) {
	for p, s := range d.conflicts {
		all = append(all, Conflict{netip.AddrPortFrom(p.vip, p.port), p.protocol, s.target})
	}
	slices.SortFunc(all, func(a, b Conflict) int {
		return cmp.Or(a.VIP.Compare(b.VIP), cmp.Compare(a.Protocol, b.Protocol))
	})
	return all[:min(len(all), maxConflicts)]
}
