package main

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	portWatchInterval = time.Second
	// idleBatchDelay limits the work during a burst of changes to endpoints.
	idleBatchDelay = 10 * time.Millisecond

	reasonHostPortConflict = "HostPortConflict"

	// An instance publishes its conflicts in the ConfigMap with the saved state. The key is this
	// prefix and the name of the instance's member.
	conflictsPrefix = "conflicts."
)

// A portWatch connects the goroutines that keep hostPorts from passing for Services, guardIdlePorts
// and watchConflicts, to the rest of the controller.
type portWatch struct {
	changed   syncx.Signal                        // a Service or its endpoints have changed
	slices    atomic.Pointer[optionalCache]       // nil without the permission to read EndpointSlices
	conflicts atomic.Pointer[[]firewall.Conflict] // on this host
	shared    atomic.Pointer[backendSnapshot]     // from guardIdlePorts to watchConflicts
}

// A backendSnapshot is a result of computeBackends. Goroutines share it, so it must not be modified.
type backendSnapshot struct {
	backends firewall.Backends
	takenAt  time.Time
}

// notify reports that a Service or its endpoints have changed.
func (w *portWatch) notify(obj any) {
	s, ok := obj.(*corev1.Service)
	if !ok || s.Spec.Type == corev1.ServiceTypeLoadBalancer || len(s.Spec.ExternalIPs) > 0 {
		w.changed.Notify()
	}
}

// computeBackends returns the backends of the ports at the managed Services' VIPs according to the
// caches. It returns nil if they are not filled.
func (c *controller) computeBackends() firewall.Backends {
	cached := c.portWatch.slices.Load()
	if !cached.isReady() || !c.cachesSynced() {
		return nil
	}
	services := listCached[corev1.Service](c.allServices)
	var vips []netip.Addr
	for _, s := range slicesx.Filter(services, c.managesService) {
		vips = append(vips, service.PublishedAddrs(s)...)
	}
	return firewall.NewBackends(services, listCached[discoveryv1.EndpointSlice](cached), slicesx.Set(vips))
}

// refreshBackends returns computeBackends, and shares the result with recentBackends.
func (c *controller) refreshBackends() firewall.Backends {
	s := &backendSnapshot{takenAt: time.Now()}
	s.backends = c.computeBackends()
	c.portWatch.shared.Store(s)
	return s.backends
}

// recentBackends returns a result of computeBackends that is less than portWatchInterval old. It
// usually spares a pass over all Services and EndpointSlices of the cluster.
func (c *controller) recentBackends() firewall.Backends {
	if s := c.portWatch.shared.Load(); s != nil && time.Since(s.takenAt) < portWatchInterval {
		return s.backends
	}
	return c.computeBackends()
}

// onThisHost returns a copy of backends with only the ports of the VIPs that this host holds.
func (c *controller) onThisHost(backends firewall.Backends) firewall.Backends {
	local, err := backends.OnThisHost()
	c.logLimited("list the addresses of this host", err)
	return local
}

func (k *kubeAPI) fetchBackends(ctx context.Context, cached firewall.Backends) (firewall.Backends, error) {
	return firewall.FetchBackends(ctx, k.kube.DiscoveryV1(), cached)
}

// guardIdlePorts runs an IdleGuard until ctx is canceled. It is independent of the reconcile
// passes, because a slow pass must not delay the first connections to a new endpoint.
func (c *controller) guardIdlePorts(ctx context.Context) {
	// Only the node that holds a VIP guards it, or one idle Service would make every node poll the API server.
	localBackends := func() firewall.Backends { return c.onThisHost(c.refreshBackends()) }
	g := firewall.NewIdleGuard(localBackends, c.fetchBackends)
	for syncx.Sleep(ctx, idleBatchDelay) {
		if err := g.Update(ctx); ctx.Err() == nil {
			c.logLimited("refuse connections to Services without endpoints", err)
		}
		select {
		case <-ctx.Done():
		case <-c.portWatch.changed:
		case <-time.After(portWatchInterval):
		}
	}
	c.logLimited("open the ports of Services without endpoints", g.OpenAll())
}

// watchConflicts keeps c.portWatch.conflicts up to date until ctx is canceled.
func (c *controller) watchConflicts(ctx context.Context) {
	const task = "check whether hostPorts take the connections of Services"
	d := firewall.NewConflictDetector(c.fetchBackends)
	var nextScan time.Time
	for range syncx.Ticks(ctx, portWatchInterval) {
		backends := c.recentBackends()
		d.NoteEndpoints(backends)
		backends = c.onThisHost(backends)
		start := time.Now()
		if start.Before(nextScan) {
			continue
		}
		c.logLimited(task, d.Scan(ctx, backends))
		c.portWatch.conflicts.Store(new(d.Conflicts()))
		if len(backends) > 0 {
			nextScan = start.Add(d.ScanInterval())
		}
	}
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
func (c *stateCache) conflictsOn(member string) (all []firewall.Conflict) {
	if json.Unmarshal([]byte(c.data[conflictsPrefix+member]), &all) != nil {
		return nil
	}
	return all
}

// reportConflicts records a problem for each Service that has a port conflict on the node that
// holds its VIP, and no other problem.
func (pl *plan) reportConflicts(st nodestatus.Status, conflictsOn func(member string) []firewall.Conflict) {
	groups := indexGroups(st)
	for _, m := range st.Members {
		for _, conflict := range conflictsOn(m.Name) {
			vip := conflict.VIP.Addr()
			if !groups[vip].Open || groups[vip].Owner != m.Name {
				continue
			}
			for _, cl := range pl.claimsByAddr[vip] {
				isAffected := func(p corev1.ServicePort) bool { return firewall.NewPort(vip, p) == conflict.Port() }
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
