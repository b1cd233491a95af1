// Package service reads from a Kubernetes Service which addresses it has and which it requests. It
// understands the annotations of quorate, MetalLB and kube-vip.
package service

import (
	"net/netip"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
)

// DefaultPart is the part of the cluster configuration that has the Services' groups, unless the
// flag --part names another.
const DefaultPart = "services"

// Key returns the namespace and name of a Service, as in default/web.
func Key(s *corev1.Service) string { return s.Namespace + "/" + s.Name }

// KeyOfSlice returns the Key of the Service that an EndpointSlice belongs to.
func KeyOfSlice(s *discoveryv1.EndpointSlice) string {
	return s.Namespace + "/" + s.Labels[discoveryv1.LabelServiceName]
}

// PublishedAddrs returns the load balancer addresses in a Service's status.
func PublishedAddrs(s *corev1.Service) (out []netip.Addr) {
	for _, in := range s.Status.LoadBalancer.Ingress {
		if a, err := netip.ParseAddr(in.IP); err == nil {
			out = append(out, a)
		}
	}
	return out
}

// ExternalAddrs returns the valid addresses in a Service's spec.externalIPs.
func ExternalAddrs(s *corev1.Service) (out []netip.Addr) {
	for _, text := range s.Spec.ExternalIPs {
		if a, err := netip.ParseAddr(text); err == nil {
			out = append(out, a)
		}
	}
	return out
}
