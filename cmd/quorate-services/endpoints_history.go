package main

import (
	"maps"
	"time"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// The health check of a Local Service tolerates proxyRestartGrace of failures, so it still passes
// on a node that has just lost its pod. The daemon ranks a standby by its latest run instead, but
// that run can predate a change of the endpoints. This file tracks the nodes whose result may
// therefore describe a pod that is gone.

const (
	// endpointSettleTime is how long a node that has a ready endpoint again needs for a current
	// result. It covers kube-proxy's default minSyncPeriod of 1 s, and the next run of the check.
	endpointSettleTime = 1500 * time.Millisecond
	// outdatedResultLifetime is how long the health check can pass after a node has lost its pods.
	outdatedResultLifetime = proxyRestartGrace + endpointSettleTime
)

// An endpointHistory remembers when nodes gained and lost their ready endpoints of Local Services.
// The zero value knows nothing, and so assumes that every node has just lost a pod.
type endpointHistory struct {
	started time.Time
	// The nodes that have a ready endpoint, or had one within outdatedResultLifetime.
	records map[serviceOnNode]endpointRecord
}

type serviceOnNode struct{ service, member string }

type endpointRecord struct {
	ready         bool
	outdatedUntil time.Time // from then on, the result of the health check is current
}

// observe records the current endpoints, which are keyed by service.Key, and fills in their field
// outdated.
func (h *endpointHistory) observe(now time.Time, endpoints map[string]endpointNodes) {
	if h.records == nil {
		*h = endpointHistory{now, map[serviceOnNode]endpointRecord{}}
	}
	maps.DeleteFunc(h.records, func(key serviceOnNode, r endpointRecord) bool {
		_, local := endpoints[key.service]
		return !local || !r.ready && !now.Before(r.outdatedUntil)
	})
	for service, nodes := range endpoints {
		for member, ready := range nodes.ready {
			if ready {
				h.recordReady(now, serviceOnNode{service, member})
			}
		}
	}
	for key, r := range h.records {
		nodes := endpoints[key.service]
		if r.ready && !nodes.ready[key.member] {
			r = endpointRecord{outdatedUntil: now.Add(outdatedResultLifetime)}
			h.records[key] = r
		}
		if now.Before(r.outdatedUntil) {
			nodes.outdated[key.member] = true
		}
	}
}

// recordReady records that a node has a ready endpoint. If the node has had none for a long time,
// its health check was failing, so any pass is newer than the endpoint and needs no wait.
func (h *endpointHistory) recordReady(now time.Time, key serviceOnNode) {
	previous, hadEndpoint := h.records[key]
	if previous.ready {
		return
	}
	r := endpointRecord{ready: true}
	if hadEndpoint || now.Sub(h.started) < outdatedResultLifetime {
		r.outdatedUntil = now.Add(endpointSettleTime)
	}
	h.records[key] = r
}

// endpointsOf returns the endpoints of g's Services, which all have the same pods. The result is
// empty if they are unknown, or if g does not belong to a Local Service.
func (pl *plan) endpointsOf(g *group) endpointNodes {
	if pl.endpoints == nil {
		return endpointNodes{}
	}
	return pl.endpoints[service.Key(g.services[0])]
}

// suspendedNodes returns the standbys that the daemon must not choose for g, because their result
// may be outdated. It returns none unless another standby has a pod and a current result, so that a
// failover never waits for the controller.
func (pl *plan) suspendedNodes(g *group) []string {
	endpoints := pl.endpointsOf(g)
	alternatives := slicesx.Filter(pl.nodesWithEndpoints(g), func(n string) bool {
		return n != g.owner && !endpoints.outdated[n] && pl.isUsable(n) && !pl.drained[n]
	})
	if len(alternatives) == 0 || g.starting {
		return nil
	}
	return slicesx.Filter(pl.members, func(n string) bool { return n != g.owner && endpoints.mustWait(n, g.owner) })
}

// mustWait reports whether a VIP must not move from its owner to the node before that has a current
// result. If the owner drops all traffic, waiting for a node with a pod would prolong the outage.
func (e endpointNodes) mustWait(node, owner string) bool {
	return e.outdated[node] && (e.serving[owner] || !e.ready[node])
}
