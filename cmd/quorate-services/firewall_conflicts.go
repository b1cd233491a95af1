package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A hostPort matches every local address, and so takes the same port of a VIP if its NAT rule comes
// before kube-proxy's. quorate cannot change that order. Both have the same hook priority, where
// the chain that was created last comes first, and a rule of quorate's own could not hand a
// connection to kube-proxy, because a connection gets only one destination NAT. Each instance
// therefore watches where new connections to its host's VIPs go, and the elected one reports
// conflicts.

const (
	reasonHostPortConflict = "HostPortConflict"

	// An instance publishes its conflicts in the ConfigMap with the saved state. The key is this
	// prefix and the name of the instance's member.
	conflictsPrefix = "conflicts."
	maxConflicts    = 32 // published per member, because a ConfigMap holds only 1 MiB

	// The kernel remembers a connection for at least 10 seconds after it has been closed.
	conflictScanInterval = 5 * time.Second
	// After a slow scan the next one waits this many times as long, which limits the CPU time.
	conflictScanBackoff = 100
	// endpointGrace is how long kube-proxy may take to stop using a removed endpoint.
	endpointGrace = 2 * time.Minute
	// conflictTimeout is how long a conflict is reported while the port gets no connections.
	conflictTimeout = 10 * time.Minute
)

// A portConflict is a port of a VIP whose connections go to something other than its Service.
type portConflict struct {
	VIP      netip.AddrPort `json:"vip"`
	Protocol byte           `json:"protocol"`
	Target   netip.AddrPort `json:"target"`
}

func (c portConflict) port() vipPort { return vipPort{c.VIP.Addr(), c.Protocol, c.VIP.Port()} }

// A portEndpoint is an endpoint of a Service at one port of a VIP.
type portEndpoint struct {
	port vipPort
	addr netip.Addr
}

// A conflictDetector finds the ports whose new connections are not forwarded to their endpoints.
type conflictDetector struct {
	listFlows func(each func(id uint32, f natFlow)) error
	fetch     func(context.Context, portBackends) (portBackends, error)

	endpoints map[portEndpoint]time.Time // when each was last listed
	// The ports and the sorted connection IDs of the previous scan. Older connections prove
	// nothing, because they outlive the removal of their endpoint.
	scanned   portBackends
	flowIDs   []uint32
	listTime  time.Duration // that listFlows took
	conflicts map[vipPort]sighting
}

// A sighting is the last connection that went to the wrong target.
type sighting struct {
	target netip.AddrPort
	at     time.Time
}

func newConflictDetector(fetch func(context.Context, portBackends) (portBackends, error)) *conflictDetector {
	return &conflictDetector{
		listFlows: listNATFlows,
		fetch:     fetch,
		endpoints: map[portEndpoint]time.Time{},
		conflicts: map[vipPort]sighting{},
	}
}

// watchConflicts keeps c.portWatch.conflicts up to date until ctx is canceled.
func (c *controller) watchConflicts(ctx context.Context) {
	const task = "check whether hostPorts take the connections of Services"
	d := newConflictDetector(c.fetchBackends)
	var nextScan time.Time
	for range syncx.Ticks(ctx, portWatchInterval) {
		backends := c.recentBackends()
		d.noteEndpoints(backends)
		backends = c.onThisHost(backends)
		start := time.Now()
		if start.Before(nextScan) {
			continue
		}
		c.logLimited(task, d.scan(ctx, backends))
		c.portWatch.conflicts.Store(new(d.list()))
		if len(backends) > 0 {
			nextScan = start.Add(max(conflictScanInterval, conflictScanBackoff*d.listTime))
		}
	}
}

func (d *conflictDetector) noteEndpoints(backends portBackends) {
	now := time.Now()
	for p, b := range backends {
		for _, a := range b.endpoints {
			d.endpoints[portEndpoint{p, a}] = now
		}
	}
}

func (d *conflictDetector) isEndpoint(f natFlow) bool {
	_, found := d.endpoints[portEndpoint{f.port, f.target.Addr()}]
	return found
}

// scan updates the conflicts from the connections to the given ports since the previous scan.
func (d *conflictDetector) scan(ctx context.Context, backends portBackends) error {
	// Forget endpoints only afterwards, because the previous scan may be older than endpointGrace.
	isOld := func(_ portEndpoint, at time.Time) bool { return time.Since(at) > endpointGrace }
	defer maps.DeleteFunc(d.endpoints, isOld)
	maps.DeleteFunc(d.conflicts, func(p vipPort, s sighting) bool {
		return backends[p].services == nil || time.Since(s.at) > conflictTimeout
	})
	flows, err := d.newFlows(backends)
	if err != nil {
		return err
	}
	suspects := portBackends{}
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
		d.noteEndpoints(current)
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

// newFlows returns the connections that were opened since the previous call, to those ports that
// were passed to both calls.
func (d *conflictDetector) newFlows(ports portBackends) (flows []natFlow, err error) {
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

// list returns at most maxConflicts conflicts, in a repeatable order.
func (d *conflictDetector) list() (all []portConflict) {
	for p, s := range d.conflicts {
		all = append(all, portConflict{netip.AddrPortFrom(p.vip, p.port), p.protocol, s.target})
	}
	slices.SortFunc(all, func(a, b portConflict) int {
		return cmp.Or(a.VIP.Compare(b.VIP), cmp.Compare(a.Protocol, b.Protocol))
	})
	return all[:min(len(all), maxConflicts)]
}

// publishConflicts writes the conflicts on this host to the ConfigMap, if they have changed.
func (c *controller) publishConflicts(ctx context.Context, st nodestatus.Status) error {
	found := c.portWatch.conflicts.Load()
	canPublish := found != nil && st.Quorum && c.stateConfigMap.isReady()
	if !canPublish || slices.Equal(*found, c.watchedState.conflictsOn(st.Node)) {
		return nil
	}
	if len(*found) == 0 {
		return c.writeMemberKey(ctx, st, conflictsPrefix, nil)
	}
	text, err := json.Marshal(*found)
	if err != nil {
		return err
	}
	return c.writeMemberKey(ctx, st, conflictsPrefix, new(string(text)))
}

// conflictsOn returns the conflicts that a member has published.
func (c *stateCache) conflictsOn(member string) (all []portConflict) {
	if json.Unmarshal([]byte(c.data[conflictsPrefix+member]), &all) != nil {
		return nil
	}
	return all
}

// reportConflicts records a problem for each Service that has a port conflict on the node that
// holds its VIP, and no other problem.
func (pl *plan) reportConflicts(st nodestatus.Status, conflictsOn func(member string) []portConflict) {
	groups := indexGroups(st)
	for _, m := range st.Members {
		for _, conflict := range conflictsOn(m.Name) {
			vip := conflict.VIP.Addr()
			if !groups[vip].Open || groups[vip].Owner != m.Name {
				continue
			}
			for _, cl := range pl.claimsByAddr[vip] {
				isAffected := func(p corev1.ServicePort) bool { return newVIPPort(vip, p) == conflict.port() }
				p, affected := slicesx.Find(cl.svc.Spec.Ports, isAffected)
				if !affected || cl.reason != "" {
					continue
				}
				cl.setProblem(reasonHostPortConflict,
					"Node %s forwards %s port %d of VIP %s to %s, which is not an endpoint of this Service. "+
						"If a pod on that node has hostPort %[3]d, remove the hostPort or use another port. "+
						"Otherwise check that kube-proxy on that node works",
					pl.nodeName(m.Name), p.Protocol, p.Port, vip, conflict.Target)
			}
		}
	}
}
