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
type advertisement struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		IPAddressPools, Interfaces                              []string
		IPAddressPoolSelectors, NodeSelectors, ServiceSelectors []metav1.LabelSelector
	}
}

// A way is how the addresses of a pool are announced.
type way struct {
	nodes, interfaces []string // an empty one means that the address says which
	services          selectors
}

// selectors choose what one of them matches.
type selectors []labels.Selector

// match reports whether one of them matches. none is the answer if there are no selectors.
func (all selectors) match(set labels.Set, none bool) bool {
	return len(all) == 0 && none || slices.ContainsFunc(all, func(s labels.Selector) bool { return s.Matches(set) })
}

// parse reads lists of selectors, and returns an error if one is wrong.
func parse(each ...[]metav1.LabelSelector) (out []selectors, err error) {
	for _, list := range each {
		var all selectors
		for _, one := range list {
			s, bad := metav1.LabelSelectorAsSelector(&one)
			all, err = append(all, s), errors.Join(err, bad)
		}
		out = append(out, all)
	}
	return out, err
}

// decode returns what the program knows of objects. The API server holds them to their definition.
func decode[T any](all []unstructured.Unstructured) []T {
	out := make([]T, len(all))
	for i, o := range all {
		text, _ := o.MarshalJSON()
		_ = json.Unmarshal(text, &out[i])
	}
	return out
}

// pool returns the pool that MetalLB would make of it.
func (a *addressPool) pool(namespaces []*corev1.Namespace) (*pool, error) {
	spans, err := parseSpans(a.Spec.Addresses, false)
	p := &pool{name: a.Name, spans: spans, asked: a.Spec.AutoAssign != nil && !*a.Spec.AutoAssign, avoid: a.Spec.AvoidBuggyIPs, rank: math.MaxInt}
	to := a.Spec.ServiceAllocation
	if to == nil || err != nil {
		return p, err
	}
	by, err := parse(to.NamespaceSelectors, to.ServiceSelectors)
	if err != nil {
		return p, err
	}
	p.rank = cmp.Or(to.Priority, math.MaxInt-1)
	in := map[string]bool{}
	for _, n := range namespaces {
		in[n.Name] = by[0].match(n.Labels, false)
	}
	for _, n := range to.Namespaces {
		in[n] = true
	}
	everywhere := len(to.Namespaces)+len(by[0]) == 0
	p.whom = func(s *corev1.Service) bool { return (everywhere || in[s.Namespace]) && by[1].match(s.Labels, true) }
	return p, nil
}

// announce adds to the pools that an L2Advertisement names how their addresses are announced. nodes are the cluster's, by their names there.
func (a *advertisement) announce(from []addressPool, pools []*pool, nodes map[string]*corev1.Node) error {
	by, err := parse(a.Spec.IPAddressPoolSelectors, a.Spec.NodeSelectors, a.Spec.ServiceSelectors)
	if name, bad := slicesx.Find(a.Spec.Interfaces, func(d string) bool { return d == "" || len(d) > 15 || strings.ContainsAny(d, "/: \t\n") }); bad {
		err = errors.Join(err, fmt.Errorf("interfaces: %q is no name of a device", name))
	}
	if err != nil {
		return err
	}
	w := &way{interfaces: a.Spec.Interfaces, services: by[2]}
	if len(w.interfaces) != 1 { // of several each node has that of the address's network, if there is one
		w.interfaces = append(w.interfaces, "")
	}
	for name, n := range nodes {
		if by[1].match(n.Labels, true) {
			w.nodes = append(w.nodes, name)
		}
	}
	every := len(a.Spec.IPAddressPools)+len(by[0]) == 0
	for i, p := range from {
		if p.Namespace == a.Namespace && (every || slices.Contains(a.Spec.IPAddressPools, p.Name) || by[0].match(p.Labels, false)) {
			pools[i].ways = append(pools[i].ways, w)
		}
	}
	return nil
}
