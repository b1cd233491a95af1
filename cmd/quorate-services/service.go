package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// kubeVIPAnnotation is the annotation with which a Service requests addresses from kube-vip.
const kubeVIPAnnotation = "kube-vip.io/loadbalancerIPs"

func serviceKey(s *corev1.Service) string { return s.Namespace + "/" + s.Name }

// localBackendsKey identifies the pods that a node must run to serve a Service's VIP. It returns ""
// if any node can serve the VIP.
func localBackendsKey(s *corev1.Service) string {
	if s.Spec.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal {
		return ""
	}
	return fmt.Sprint(s.Spec.Selector)
}

// The annotations with which a Service makes a request, in order of precedence. MetalLB has two
// prefixes.
var (
	poolAnnotations    = []string{"quorate/pool", "metallb.io/address-pool", "metallb.universe.tf/address-pool"}
	shareAnnotations   = []string{"quorate/share", "metallb.io/allow-shared-ip", "metallb.universe.tf/allow-shared-ip"}
	addressAnnotations = []string{
		"quorate/address", "metallb.io/loadBalancerIPs", "metallb.universe.tf/loadBalancerIPs", kubeVIPAnnotation,
	}
)

// activeKey returns the first of the annotations that a Service sets, or else the first of all.
func activeKey(s *corev1.Service, annotations []string) string {
	for _, key := range annotations {
		if s.Annotations[key] != "" {
			return key
		}
	}
	return annotations[0]
}

func requestedPool(s *corev1.Service) string { return s.Annotations[activeKey(s, poolAnnotations)] }

func sharingKey(s *corev1.Service) string { return s.Annotations[activeKey(s, shareAnnotations)] }

// poolField names the place where a Service requests a pool, for use in a message.
func poolField(s *corev1.Service) string { return "the annotation " + activeKey(s, poolAnnotations) }

// addressField names the place where a Service requests addresses, for use in a message.
func addressField(s *corev1.Service) string {
	key := activeKey(s, addressAnnotations)
	if s.Annotations[key] == "" && s.Spec.LoadBalancerIP != "" {
		return "spec.loadBalancerIP"
	}
	return "the annotation " + key
}

// isOptionalFamily reports whether a Service can do without an address of one IP family: the second
// family under PreferDualStack, unless the Service requests or already publishes such an address.
func isOptionalFamily(s *corev1.Service, v4 bool) bool {
	policy := s.Spec.IPFamilyPolicy
	if policy == nil || *policy != corev1.IPFamilyPolicyPreferDualStack || v4 == ipFamilies(s)[0] {
		return false
	}
	return !requestedAddr(s, v4).IsValid() && !firstOfFamily(publishedAddrs(s), v4).IsValid()
}

func ipFamilies(s *corev1.Service) (v4 []bool) {
	for _, f := range s.Spec.IPFamilies {
		v4 = append(v4, f == corev1.IPv4Protocol)
	}
	return v4
}

// publishedAddrs returns the load balancer addresses in a Service's status.
func publishedAddrs(s *corev1.Service) (out []netip.Addr) {
	for _, in := range s.Status.LoadBalancer.Ingress {
		if a, err := netip.ParseAddr(in.IP); err == nil {
			out = append(out, a)
		}
	}
	return out
}

func requestedAddrsText(s *corev1.Service) string {
	return cmp.Or(s.Annotations[activeKey(s, addressAnnotations)], s.Spec.LoadBalancerIP)
}

func requestedAddrs(s *corev1.Service) (out []netip.Addr) {
	for _, text := range strings.Split(requestedAddrsText(s), ",") {
		if a, err := netip.ParseAddr(strings.TrimSpace(text)); err == nil {
			out = append(out, a)
		}
	}
	return out
}

// requestedAddr returns the address of one IP family that a Service requests, or the zero Addr.
func requestedAddr(s *corev1.Service, v4 bool) netip.Addr {
	return firstOfFamily(requestedAddrs(s), v4)
}

// requestsMove reports whether a Service requests an address in place of one that it publishes.
func requestsMove(s *corev1.Service) bool {
	return slices.ContainsFunc(publishedAddrs(s), func(a netip.Addr) bool {
		want := requestedAddr(s, a.Is4())
		return want.IsValid() && want != a
	})
}

func externalAddrs(s *corev1.Service) (out []netip.Addr) {
	for _, text := range s.Spec.ExternalIPs {
		if a, err := netip.ParseAddr(text); err == nil {
			out = append(out, a)
		}
	}
	return out
}

// indexExternalIPs returns the Services that list each address in spec.externalIPs, oldest first.
func indexExternalIPs(all []*corev1.Service) map[netip.Addr][]*corev1.Service {
	users := slicesx.Filter(all, func(s *corev1.Service) bool { return len(s.Spec.ExternalIPs) > 0 })
	slices.SortFunc(users, func(a, b *corev1.Service) int { return olderFirst(a.ObjectMeta, b.ObjectMeta) })
	out := map[netip.Addr][]*corev1.Service{}
	for _, s := range users {
		for _, a := range externalAddrs(s) {
			out[a] = append(out[a], s)
		}
	}
	return out
}

// commonPort returns a port that two Services use with the same protocol.
func commonPort(a, b *corev1.Service) (port int32, found bool) {
	for _, p := range a.Spec.Ports {
		samePort := func(q corev1.ServicePort) bool { return q.Port == p.Port && q.Protocol == p.Protocol }
		if slices.ContainsFunc(b.Spec.Ports, samePort) {
			return p.Port, true
		}
	}
	return 0, false
}

// firstOfFamily returns the first address of the given IP family, or the zero Addr if there is
// none.
func firstOfFamily(addrs []netip.Addr, v4 bool) netip.Addr {
	for _, a := range addrs {
		if a.Is4() == v4 {
			return a
		}
	}
	return netip.Addr{}
}

// sharingSignature returns a hash of the fields that decide whether a Service can share a VIP.
func sharingSignature(s *corev1.Service) string {
	var ports []string
	for _, p := range s.Spec.Ports {
		ports = append(ports, fmt.Sprint(p.Port, "/", p.Protocol))
	}
	slices.Sort(ports)
	sum := sha256.Sum256(fmt.Append(nil, ports, localBackendsKey(s)))
	return fmt.Sprintf("%x", sum[:8])
}

// groupNamePrefix returns the prefix of the names of a Service's groups. It truncates the name and
// appends a hash, because a group name is limited to 63 characters, and namespace and Service name
// together can be longer.
func groupNamePrefix(s *corev1.Service) string {
	sum := sha256.Sum256([]byte(serviceKey(s)))
	return fmt.Sprintf("%.40s-%x", s.Name, sum[:4])
}
