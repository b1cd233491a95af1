package service

import (
	"cmp"
	"net/netip"
	"strings"

	corev1 "k8s.io/api/core/v1"
)

// kubeVIPAnnotation is the annotation with which a Service requests addresses from kube-vip.
const kubeVIPAnnotation = "kube-vip.io/loadbalancerIPs"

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

// RequestedPool returns the name of the pool that a Service requests, or "".
func RequestedPool(s *corev1.Service) string { return s.Annotations[activeKey(s, poolAnnotations)] }

// SharingKey returns the key under which a Service offers to share its VIP, or "".
func SharingKey(s *corev1.Service) string { return s.Annotations[activeKey(s, shareAnnotations)] }

// PoolField names the place where a Service requests a pool, for use in a message.
func PoolField(s *corev1.Service) string { return "the annotation " + activeKey(s, poolAnnotations) }

// AddressField names the place where a Service requests addresses, for use in a message.
func AddressField(s *corev1.Service) string {
	key := activeKey(s, addressAnnotations)
	if s.Annotations[key] == "" && loadBalancerIP(s) != "" {
		return "spec.loadBalancerIP"
	}
	return "the annotation " + key
}

// RequestedAddrsText returns the comma-separated addresses that a Service requests, as written.
func RequestedAddrsText(s *corev1.Service) string {
	return cmp.Or(s.Annotations[activeKey(s, addressAnnotations)], loadBalancerIP(s))
}

func loadBalancerIP(s *corev1.Service) string {
	//lint:ignore SA1019 Kubernetes still serves the field, and existing Services request their VIP with it.
	return s.Spec.LoadBalancerIP
}

// RequestedAddrs returns the valid addresses in RequestedAddrsText.
func RequestedAddrs(s *corev1.Service) (out []netip.Addr) {
	for text := range strings.SplitSeq(RequestedAddrsText(s), ",") {
		if a, err := netip.ParseAddr(strings.TrimSpace(text)); err == nil {
			out = append(out, a)
		}
	}
	return out
}
