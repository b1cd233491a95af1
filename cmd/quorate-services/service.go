package main

import (
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"

	corev1 "k8s.io/api/core/v1"

	"github.com/quorate/quorate/cmd/quorate-services/internal/object"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// localBackendsKey identifies the pods that a node must run to serve a Service's VIP. It returns ""
// if any node can serve the VIP.
func localBackendsKey(s *corev1.Service) string {
	if s.Spec.ExternalTrafficPolicy != corev1.ServiceExternalTrafficPolicyLocal {
		return ""
	}
	return fmt.Sprint(s.Spec.Selector)
}

// isOptionalFamily reports whether a Service can do without an address of one IP family: the second
// family under PreferDualStack, unless the Service requests or already publishes such an address.
func isOptionalFamily(s *corev1.Service, v4 bool) bool {
	policy := s.Spec.IPFamilyPolicy
	if policy == nil || *policy != corev1.IPFamilyPolicyPreferDualStack || v4 == ipFamilies(s)[0] {
		return false
	}
	return !requestedAddr(s, v4).IsValid() && !firstOfFamily(service.PublishedAddrs(s), v4).IsValid()
}

func ipFamilies(s *corev1.Service) (v4 []bool) {
	for _, f := range s.Spec.IPFamilies {
		v4 = append(v4, f == corev1.IPv4Protocol)
	}
	return v4
}

// requestedAddr returns the address of one IP family that a Service requests, or the zero Addr.
func requestedAddr(s *corev1.Service, v4 bool) netip.Addr {
	return firstOfFamily(service.RequestedAddrs(s), v4)
}

// requestsMove reports whether a Service requests an address in place of one that it publishes.
func requestsMove(s *corev1.Service) bool {
	return slices.ContainsFunc(service.PublishedAddrs(s), func(a netip.Addr) bool {
		want := requestedAddr(s, a.Is4())
		return want.IsValid() && want != a
	})
}

// indexExternalIPs returns the Services that list each address in spec.externalIPs, oldest first.
func indexExternalIPs(all []*corev1.Service) map[netip.Addr][]*corev1.Service {
	users := slicesx.Filter(all, func(s *corev1.Service) bool { return len(s.Spec.ExternalIPs) > 0 })
	slices.SortFunc(users, func(a, b *corev1.Service) int { return object.OlderFirst(a.ObjectMeta, b.ObjectMeta) })
	out := map[netip.Addr][]*corev1.Service{}
	for _, s := range users {
		for _, a := range service.ExternalAddrs(s) {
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
	sum := sha256.Sum256([]byte(service.Key(s)))
	return fmt.Sprintf("%.40s-%x", s.Name, sum[:4])
}
