package main

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	netutils "k8s.io/utils/net"
	"k8s.io/utils/ptr"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// proxyNameLabel marks a Service that kube-proxy leaves to another program.
	proxyNameLabel = "service.kubernetes.io/service-proxy-name"

	portWatchInterval = time.Second
	sliceListTimeout  = 2 * time.Second
	maxNamesPerList   = 100 // limits the length of a request's URL
)

// A portWatch connects the goroutines that keep hostPorts from passing for Services, guardIdlePorts
// and watchConflicts, to the rest of the controller.
type portWatch struct {
	changed   syncx.Signal                    // a Service or its endpoints have changed
	slices    atomic.Pointer[optionalCache]   // nil without the permission to read EndpointSlices
	conflicts atomic.Pointer[[]portConflict]  // on this host
	shared    atomic.Pointer[backendSnapshot] // from guardIdlePorts to watchConflicts
}

// A backendSnapshot is a result of computeBackends. Goroutines share it, so it must not be modified.
type backendSnapshot struct {
	backends portBackends
	takenAt  time.Time
}

// notify reports that a Service or its endpoints have changed.
func (w *portWatch) notify(obj any) {
	s, ok := obj.(*corev1.Service)
	if !ok || s.Spec.Type == corev1.ServiceTypeLoadBalancer || len(s.Spec.ExternalIPs) > 0 {
		w.changed.Notify()
	}
}

// A backend describes where kube-proxy forwards one port of a VIP.
type backend struct {
	services  []*corev1.Service
	endpoints []netip.Addr // of the Services, ready or not
	serving   bool         // kube-proxy has an endpoint to forward to, on any node
}

// portBackends holds the backends of ports. A port whose backend is unknown has no entry.
type portBackends map[vipPort]backend

// newPortBackends returns the backends of the ports that the Services have at the given VIPs.
func newPortBackends(
	services []*corev1.Service, all []*discoveryv1.EndpointSlice, vips map[netip.Addr]bool,
) portBackends {
	byService := map[string][]*discoveryv1.EndpointSlice{}
	for _, slice := range all {
		key := service.KeyOfSlice(slice)
		byService[key] = append(byService[key], slice)
	}
	backends := portBackends{}
	unknown := map[vipPort]bool{}
	for _, s := range services {
		_, otherProxy := s.Labels[proxyNameLabel]
		for p, name := range portsAtVIPs(s, vips) {
			b := backends[p]
			b.services = append(b.services, s)
			for _, slice := range byService[service.Key(s)] {
				b.addSlice(slice, p.vip.Is4(), name)
			}
			backends[p] = b
			unknown[p] = unknown[p] || otherProxy
		}
	}
	maps.DeleteFunc(backends, func(p vipPort, _ backend) bool { return unknown[p] })
	return backends
}

// addSlice adds the endpoints of a slice, if it is of the given IP family and has the named port.
func (b *backend) addSlice(slice *discoveryv1.EndpointSlice, v4 bool, portName string) {
	family := discoveryv1.AddressTypeIPv6
	if v4 {
		family = discoveryv1.AddressTypeIPv4
	}
	hasName := func(p discoveryv1.EndpointPort) bool { return ptr.Deref(p.Name, "") == portName }
	if slice.AddressType != family || !slices.ContainsFunc(slice.Ports, hasName) {
		return
	}
	for _, e := range slice.Endpoints {
		// kube-proxy falls back to endpoints that are terminating but still serving.
		draining := ptr.Deref(e.Conditions.Serving, true) && ptr.Deref(e.Conditions.Terminating, false)
		b.serving = b.serving || ptr.Deref(e.Conditions.Ready, true) || draining
		for _, text := range e.Addresses {
			if a, ok := netip.AddrFromSlice(netutils.ParseIPSloppy(text)); ok {
				b.endpoints = append(b.endpoints, a.Unmap())
			}
		}
	}
}

// computeBackends returns the backends of the ports at the managed Services' VIPs according to the
// caches. It returns nil if they are not filled.
func (c *controller) computeBackends() portBackends {
	cached := c.portWatch.slices.Load()
	if !cached.isReady() || !c.cachesSynced() {
		return nil
	}
	services := listCached[corev1.Service](c.allServices)
	var vips []netip.Addr
	for _, s := range slicesx.Filter(services, c.managesService) {
		vips = append(vips, service.PublishedAddrs(s)...)
	}
	return newPortBackends(services, listCached[discoveryv1.EndpointSlice](cached), slicesx.Set(vips))
}

// refreshBackends returns computeBackends, and shares the result with recentBackends.
func (c *controller) refreshBackends() portBackends {
	s := &backendSnapshot{takenAt: time.Now()}
	s.backends = c.computeBackends()
	c.portWatch.shared.Store(s)
	return s.backends
}

// recentBackends returns a result of computeBackends that is less than portWatchInterval old. It
// usually spares a pass over all Services and EndpointSlices of the cluster.
func (c *controller) recentBackends() portBackends {
	if s := c.portWatch.shared.Load(); s != nil && time.Since(s.takenAt) < portWatchInterval {
		return s.backends
	}
	return c.computeBackends()
}

// onThisHost returns a copy of backends with only the ports of the VIPs that this host holds.
func (c *controller) onThisHost(backends portBackends) portBackends {
	local, err := hostAddrs()
	c.logLimited("list the addresses of this host", err)
	backends = maps.Clone(backends)
	maps.DeleteFunc(backends, func(p vipPort, _ backend) bool { return !local[p.vip] })
	return backends
}

// fetchBackends asks the API server for the current endpoints of the given backends. An informer
// cannot tell whether its cache is current: after an outage it can lag kube-proxy's by a minute.
func (k *kubeAPI) fetchBackends(ctx context.Context, cached portBackends) (portBackends, error) {
	ctx, cancel := context.WithTimeout(ctx, sliceListTimeout)
	defer cancel()
	vips := map[netip.Addr]bool{}
	services := map[*corev1.Service]bool{}
	names := map[string]bool{}
	for p, b := range cached {
		vips[p.vip] = true
		for _, s := range b.services {
			services[s] = true
			names[s.Name] = true
		}
	}
	var all []*discoveryv1.EndpointSlice
	for chunk := range slices.Chunk(slices.Sorted(maps.Keys(names)), maxNamesPerList) {
		list, err := k.kube.DiscoveryV1().EndpointSlices(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
			LabelSelector:   fmt.Sprintf("%s in (%s)", discoveryv1.LabelServiceName, strings.Join(chunk, ",")),
			ResourceVersion: "0", // read the server's watch cache, which also feeds kube-proxy, and spare etcd
		})
		if err != nil {
			return nil, fmt.Errorf("list EndpointSlices: %w", err)
		}
		for i := range list.Items {
			all = append(all, &list.Items[i])
		}
	}
	current := newPortBackends(slices.Collect(maps.Keys(services)), all, vips)
	// Other ports of these Services may have further backends, which were not fetched.
	maps.DeleteFunc(current, func(p vipPort, _ backend) bool { return cached[p].services == nil })
	return current, nil
}
