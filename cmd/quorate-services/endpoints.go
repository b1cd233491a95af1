package main

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/cache"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// maxMovesPerPass limits the VIPs that followEndpoints handles in one reconcile pass.
	maxMovesPerPass = 4

	proxyRestartGrace = 30 * time.Second // how long kube-proxy may be down before VIPs move
	maxFall           = 100              // the highest value that the daemon accepts for the key fall

	// endpointPriority is the priority of a node with a ready endpoint. It is lower than
	// preferredPriority, and matters only for a VIP with a preferred node.
	endpointPriority = fsm.DefaultNodePriority + 5
)

// endpointNodes holds the members on which a Service has endpoints. A terminating endpoint is not
// ready, but it can still be serving.
type endpointNodes struct {
	ready, serving map[string]bool
	// The members whose health check result may be older than the last change of their endpoints.
	outdated map[string]bool
}

// watchEndpointSlices starts the informer for EndpointSlices. Only changes to Services with the
// Local traffic policy trigger a reconcile pass.
func (c *controller) watchEndpointSlices(ctx context.Context) *optionalCache {
	client := c.kube.DiscoveryV1().RESTClient()
	withoutHeadless := func(o *metav1.ListOptions) { o.LabelSelector = "!" + corev1.IsHeadlessService }
	return startInformer(ctx, cache.InformerOptions{
		ObjectType: &discoveryv1.EndpointSlice{},
		ListerWatcher: cache.NewFilteredListWatchFromClient(client, "endpointslices", metav1.NamespaceAll,
			withoutHeadless),
		Transform: trimEndpointSlice,
		Handler: onChange(func(obj any) {
			slice, ok := obj.(*discoveryv1.EndpointSlice)
			if !ok {
				return
			}
			s, found, _ := c.allServices.GetByKey(service.KeyOfSlice(slice))
			if found {
				c.portWatch.notify(s)
			}
			if found && c.isLeader.Load() && localBackendsKey(s.(*corev1.Service)) != "" {
				c.changed.Notify()
			}
		}),
	})
}

// trimEndpointSlice drops the fields that this program does not read, to save memory.
func trimEndpointSlice(obj any) (any, error) {
	if s, ok := obj.(*discoveryv1.EndpointSlice); ok {
		s.ManagedFields = nil
		s.OwnerReferences = nil
		for i, e := range s.Endpoints {
			s.Endpoints[i] = discoveryv1.Endpoint{
				Addresses:  e.Addresses,
				NodeName:   e.NodeName,
				Conditions: e.Conditions,
			}
		}
	}
	return obj, nil
}

// localEndpoints returns the endpoints of the Services that have the Local traffic policy, keyed by
// service.Key. nodes is keyed by member name.
func localEndpoints(
	services []*corev1.Service, all []*discoveryv1.EndpointSlice, nodes map[string]*corev1.Node,
) map[string]endpointNodes {
	out := map[string]endpointNodes{}
	members := map[string]string{}
	for _, s := range services {
		if localBackendsKey(s) != "" {
			out[service.Key(s)] = endpointNodes{map[string]bool{}, map[string]bool{}, map[string]bool{}}
		}
	}
	for member, n := range nodes {
		members[n.Name] = member
	}
	for _, slice := range all {
		found, local := out[service.KeyOfSlice(slice)]
		for _, e := range slice.Endpoints {
			if !local || e.NodeName == nil {
				continue
			}
			// An unset ready condition means true, and an unset serving condition follows it.
			ready := e.Conditions.Ready == nil || *e.Conditions.Ready
			serving := ready || e.Conditions.Serving != nil && *e.Conditions.Serving
			member := members[*e.NodeName]
			found.ready[member] = found.ready[member] || ready
			found.serving[member] = found.serving[member] || serving
		}
	}
	return out
}

// endpointCheckTiming returns the keys interval and fall for the health check of one of n Local
// Services, which is known to have ready endpoints on the given number of nodes.
//
// Such a check fails both when the node has no pod and while kube-proxy restarts, although the
// forwarding rules outlive kube-proxy. With pods on several nodes, the check must wait out a restart,
// and followEndpoints handles the first case. With one, a restart moves nothing because the check
// fails everywhere, and a quick check shortens the outage when that pod is replaced.
func endpointCheckTiming(n, nodes int) (interval time.Duration, fall int) {
	interval = endpointCheckInterval(n)
	if nodes < 2 {
		return interval, 2
	}
	interval = max(interval, proxyRestartGrace/maxFall)
	return interval, int(proxyRestartGrace / interval)
}

// nodesWithEndpoints returns the members that may hold g and have a ready endpoint. It returns nil
// if g does not belong to a Local Service.
func (pl *plan) nodesWithEndpoints(g *group) []string {
	ready := pl.endpointsOf(g).ready
	return slicesx.Filter(pl.members, func(n string) bool { return ready[n] && !slices.Contains(g.excludedNodes, n) })
}

// betterOwners returns the nodes that g should move to because its owner has no ready endpoint, is
// cordoned or is not the preferred node. It returns nil if g should stay, or does not belong to a
// Local Service.
func (pl *plan) betterOwners(g *group) []string {
	candidates := slicesx.Filter(pl.nodesWithEndpoints(g), pl.isUsable)
	if eligible := slicesx.Filter(candidates, func(n string) bool { return pl.isEligible(g, n) }); len(eligible) > 0 {
		candidates = eligible
	}
	best := pl.bestNodes(g, candidates)
	// The daemon does not fail back after a move, such as the one that followed the pod away.
	awaitsFailback := g.moved && g.owner != g.preferredNode && slices.Contains(best, g.preferredNode)
	if awaitsFailback && slices.Contains(best, g.owner) {
		return []string{g.preferredNode}
	}
	if g.owner == "" || slices.Contains(best, g.owner) {
		return nil
	}
	return best
}

// followEndpoints moves the VIPs of Local Services to nodes that have a ready endpoint. pending
// reports that a move is expected to become possible soon.
//
// The health checks would move such a VIP too, but up to proxyRestartGrace later. A move waits until
// the new node has a current, passing result, because that node may drop the traffic before then. If
// the owner drops the traffic too, the wait ends after endpointSettleTime: a node whose kube-proxy is
// restarting fails the health check, but its rules still forward.
func (c *controller) followEndpoints(ctx context.Context, pl *plan, groups []group) (pending bool) {
	load := map[string]int{}
	since := map[string]time.Time{}
	for _, g := range groups {
		load[g.owner]++
	}
	// A random order keeps VIPs that cannot be moved from starving the others.
	for _, i := range rand.Perm(len(groups)) {
		g := &groups[i]
		targets := pl.betterOwners(g)
		if len(targets) == 0 {
			continue
		}
		since[g.name] = cmp.Or(c.writer.misplacedSince[g.name], c.now())
		waited := c.now().Sub(since[g.name])
		pending = pending || waited < waitTimeout
		if len(since) > maxMovesPerPass {
			continue
		}
		acceptFailing := waited >= endpointSettleTime && !pl.endpointsOf(g).serving[g.owner]
		if node := c.moveToBest(ctx, g, pl.rankTargets(g, targets, load), acceptFailing); node != "" {
			load[node]++
			load[g.owner]--
		}
	}
	c.writer.misplacedSince = since
	return pending
}

// rankTargets returns those of the nodes that g may move to now, best first. load holds the number
// of VIPs on each node.
func (pl *plan) rankTargets(g *group, nodes []string, load map[string]int) []string {
	slices.SortStableFunc(nodes, func(a, b string) int { return cmp.Compare(load[a], load[b]) })
	if slices.Contains(nodes, g.preferredNode) {
		nodes = slices.Insert(nodes, 0, g.preferredNode)
	}
	endpoints := pl.endpointsOf(g)
	current := slicesx.Filter(nodes, func(n string) bool { return !endpoints.outdated[n] })
	lastResort := slicesx.Filter(nodes, func(n string) bool {
		return endpoints.outdated[n] && !endpoints.mustWait(n, g.owner)
	})
	return append(current, lastResort...)
}

// moveToBest moves g to the first of the targets on which its health checks pass, or with
// acceptFailing to the first eligible one if there is none, and returns that node. It returns "" if g
// was not moved; a later pass then tries again.
func (c *controller) moveToBest(ctx context.Context, g *group, targets []string, acceptFailing bool) string {
	if len(targets) == 0 {
		return ""
	}
	e, err := c.daemon.Explain(ctx, g.name)
	if err != nil {
		return ""
	}
	eligible, healthy := map[string]bool{}, map[string]bool{}
	for _, n := range e.Candidates {
		// A move would make a node forget that it has lost its address, so only the leader may choose such a node.
		eligible[n.Name] = n.Fit && len(n.Unfit) == 0
		healthy[n.Name] = eligible[n.Name] && n.Score >= fsm.DefaultNodePriority
	}
	node, found := slicesx.Find(targets, func(n string) bool { return healthy[n] })
	if !found && acceptFailing {
		node, found = slicesx.Find(targets, func(n string) bool { return eligible[n] })
	}
	if !found {
		return ""
	}
	if _, err := c.daemon.Move(ctx, g.name, node); err != nil {
		slog.Warn("cannot move VIP to a node with a ready endpoint", "vip", g.addr, "node", node, "error", err)
		return ""
	}
	slog.Info("moved VIP to a node with a ready endpoint", "vip", g.addr, "from", g.owner, "to", node)
	return node
}
