package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// An addressPool is what is read of an IPAddressPool of MetalLB.
type addressPool struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		Addresses         []string
		AutoAssign        *bool
		AvoidBuggyIPs     bool
		ServiceAllocation *struct {
			Priority                             int
			Namespaces                           []string
			NamespaceSelectors, ServiceSelectors []metav1.LabelSelector
		}
	}
}

// An advertisement is what is read of an L2Advertisement.
type l2Advertisement struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		IPAddressPools, Interfaces                              []string
		IPAddressPoolSelectors, NodeSelectors, ServiceSelectors []metav1.LabelSelector
	}
}

// A way is how the addresses of a pool are announced.
type announceScope struct {
	nodes, interfaces []string // an empty one means that the address says which
	services          selectors
}

// selectors choose what one of them matches.
type selectors []labels.Selector

// match reports whether one of them matches. none is the answer if there are no selectors.
func (all selectors) match(set labels.Set, ifEmpty bool) bool {
	return len(all) == 0 && ifEmpty || slices.ContainsFunc(all, func(s labels.Selector) bool { return s.Matches(set) })
}

// parse reads lists of selectors, and returns an error if one is wrong.
func parseSelectors(lists ...[]metav1.LabelSelector) (out []selectors, err error) {
	for _, list := range lists {
		var all selectors
		for _, one := range list {
			s, parseErr := metav1.LabelSelectorAsSelector(&one)
			all, err = append(all, s), errors.Join(err, parseErr)
		}
		out = append(out, all)
	}
	return out, err
}

// decode returns what the program knows of objects. The API server holds them to their definition.
func decodeObjects[T any](all []unstructured.Unstructured) []T {
	out := make([]T, len(all))
	for i, o := range all {
		text, _ := o.MarshalJSON()
		_ = json.Unmarshal(text, &out[i])
	}
	return out
}

// pool returns the pool that MetalLB would make of it.
func (a *addressPool) toPool(namespaces []*corev1.Namespace) (*pool, error) {
	spans, err := parseRanges(a.Spec.Addresses, false)
	p := &pool{name: a.Name, ranges: spans, explicitOnly: a.Spec.AutoAssign != nil && !*a.Spec.AutoAssign, avoidBuggyIPs: a.Spec.AvoidBuggyIPs, priority: math.MaxInt}
	alloc := a.Spec.ServiceAllocation
	if alloc == nil || err != nil {
		return p, err
	}
	sels, err := parseSelectors(alloc.NamespaceSelectors, alloc.ServiceSelectors)
	if err != nil {
		return p, err
	}
	p.priority = cmp.Or(alloc.Priority, math.MaxInt-1)
	allowed := map[string]bool{}
	for _, n := range namespaces {
		allowed[n.Name] = sels[0].match(n.Labels, false)
	}
	for _, n := range alloc.Namespaces {
		allowed[n] = true
	}
	anyNamespace := len(alloc.Namespaces)+len(sels[0]) == 0
	p.allowsService = func(s *corev1.Service) bool {
		return (anyNamespace || allowed[s.Namespace]) && sels[1].match(s.Labels, true)
	}
	return p, nil
}

// announce adds to the pools that an L2Advertisement names how their addresses are announced. nodes are the cluster's, by their names there.
func (a *l2Advertisement) applyToPools(specs []addressPool, pools []*pool, nodes map[string]*corev1.Node) error {
	sels, err := parseSelectors(a.Spec.IPAddressPoolSelectors, a.Spec.NodeSelectors, a.Spec.ServiceSelectors)
	if name, bad := slicesx.Find(a.Spec.Interfaces, func(d string) bool { return d == "" || len(d) > 15 || strings.ContainsAny(d, "/: \t\n") }); bad {
		err = errors.Join(err, fmt.Errorf("interfaces: %q is no name of a device", name))
	}
	if err != nil {
		return err
	}
	scope := &announceScope{interfaces: a.Spec.Interfaces, services: sels[2]}
	if len(scope.interfaces) != 1 { // of several each node has that of the address's network, if there is one
		scope.interfaces = append(scope.interfaces, "")
	}
	for name, n := range nodes {
		if sels[1].match(n.Labels, true) {
			scope.nodes = append(scope.nodes, name)
		}
	}
	allPools := len(a.Spec.IPAddressPools)+len(sels[0]) == 0
	for i, p := range specs {
		if p.Namespace == a.Namespace && (allPools || slices.Contains(a.Spec.IPAddressPools, p.Name) || sels[0].match(p.Labels, false)) {
			pools[i].scopes = append(pools[i].scopes, scope)
		}
	}
	return nil
}
