package firewall

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typeddiscoveryv1 "k8s.io/client-go/kubernetes/typed/discovery/v1"
	netutils "k8s.io/utils/net"
	"k8s.io/utils/ptr"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
)

const (
	// proxyNameLabel marks a Service that kube-proxy leaves to another program.
	proxyNameLabel = "service.kubernetes.io/service-proxy-name"

	sliceListTimeout = 2 * time.Second
	maxNamesPerList  = 100 // limits the length of a request's URL
)

// A Backend describes where kube-proxy forwards one port of a VIP.
type Backend struct {
	services  []*corev1.Service
	endpoints []netip.Addr // of the Services, ready or not
	Serving   bool         // kube-proxy has an endpoint to forward to, on any node
}

// Backends holds the backends of ports. A port whose backend is unknown has no entry.
type Backends map[Port]Backend

// NewBackends returns the backends of the ports that the Services have at the given VIPs.
func NewBackends(
	services []*corev1.Service, all []*discoveryv1.EndpointSlice, vips map[netip.Addr]bool,
) Backends {
	byService := map[string][]*discoveryv1.EndpointSlice{}
	for _, slice := range all {
		key := service.KeyOfSlice(slice)
		byService[key] = append(byService[key], slice)
	}
	backends := Backends{}
	unknown := map[Port]bool{}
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
	maps.DeleteFunc(backends, func(p Port, _ Backend) bool { return unknown[p] })
	return backends
}

// addSlice adds the endpoints of a slice, if it is of the given IP family and has the named port.
func (b *Backend) addSlice(slice *discoveryv1.EndpointSlice, v4 bool, portName string) {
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
		b.Serving = b.Serving || ptr.Deref(e.Conditions.Ready, true) || draining
		for _, text := range e.Addresses {
			if a, ok := netip.AddrFromSlice(netutils.ParseIPSloppy(text)); ok {
				b.endpoints = append(b.endpoints, a.Unmap())
			}
		}
	}
}

// OnThisHost returns a copy with only the ports of the VIPs that this host holds. If the host's
// addresses cannot be listed, it returns the error and an incomplete copy.
func (b Backends) OnThisHost() (Backends, error) {
	local, err := hostAddrs()
	backends := maps.Clone(b)
	maps.DeleteFunc(backends, func(p Port, _ Backend) bool { return !local[p.vip] })
	return backends, err
}

// A FetchFunc returns the current version of cached backends, as FetchBackends does.
type FetchFunc func(ctx context.Context, cached Backends) (Backends, error)

// FetchBackends asks the API server for the current endpoints of the given backends. An informer
// cannot tell whether its cache is current: after an outage it can lag kube-proxy's by a minute.
func FetchBackends(
	ctx context.Context, client typeddiscoveryv1.EndpointSlicesGetter, cached Backends,
) (Backends, error) {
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
		list, err := client.EndpointSlices(metav1.NamespaceAll).List(ctx, metav1.ListOptions{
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
	current := NewBackends(slices.Collect(maps.Keys(services)), all, vips)
	// Other ports of these Services may have further backends, which were not fetched.
	maps.DeleteFunc(current, func(p Port, _ Backend) bool { return cached[p].services == nil })
	return current, nil
}
