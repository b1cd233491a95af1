package main

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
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

// lookupAnnotation returns the value of a quorate annotation on a Service. It falls back to the
// equivalent MetalLB annotation, under either of MetalLB's two prefixes.
func lookupAnnotation(s *corev1.Service, quorateKey, metalLBKey string) string {
	return cmp.Or(s.Annotations["quorate/"+quorateKey], s.Annotations["metallb.io/"+metalLBKey],
		s.Annotations["metallb.universe.tf/"+metalLBKey])
}

func requestedPool(s *corev1.Service) string { return lookupAnnotation(s, "pool", "address-pool") }

func sharingKey(s *corev1.Service) string { return lookupAnnotation(s, "share", "allow-shared-ip") }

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
	return cmp.Or(lookupAnnotation(s, "address", "loadBalancerIPs"), s.Annotations[kubeVIPAnnotation],
		s.Spec.LoadBalancerIP)
}

func requestedAddrs(s *corev1.Service) (out []netip.Addr) {
	for _, text := range strings.Split(requestedAddrsText(s), ",") {
		if a, err := netip.ParseAddr(strings.TrimSpace(text)); err == nil {
			out = append(out, a)
		}
	}
	return out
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
