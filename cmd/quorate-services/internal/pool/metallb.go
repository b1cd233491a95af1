package pool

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
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// GroupVersion is the API version in which MetalLB's pools and advertisements are read.
var GroupVersion = schema.GroupVersion{Group: "metallb.io", Version: "v1beta1"}

// An IPAddressPool holds the fields that this program reads from a MetalLB IPAddressPool.
type IPAddressPool struct {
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

// An L2Advertisement holds the fields that this program reads from a MetalLB L2Advertisement.
type L2Advertisement struct {
	metav1.ObjectMeta `json:"metadata"`
	Spec              struct {
		IPAddressPools, Interfaces                              []string
		IPAddressPoolSelectors, NodeSelectors, ServiceSelectors []metav1.LabelSelector
	}
}

// A Scope specifies the nodes, interfaces and Services for which a pool's VIPs are
// announced.
type Scope struct {
	// An empty interface name means that the VIP's subnet selects the interface.
	Nodes, Interfaces []string
	// The only interfaces on which ARP requests are answered; empty means all.
	ARPInterfaces []string
	services      selectors
}

// Selects reports whether the scope applies to a Service.
func (s *Scope) Selects(svc *corev1.Service) bool { return s.services.match(svc.Labels, true) }

// selectors is a list of label selectors that are combined with OR.
type selectors []labels.Selector

// match reports whether any selector matches set. It returns ifEmpty if there are no selectors.
func (s selectors) match(set labels.Set, ifEmpty bool) bool {
	matches := func(one labels.Selector) bool { return one.Matches(set) }
	return len(s) == 0 && ifEmpty || slices.ContainsFunc(s, matches)
}

// parseSelectors converts each list of label selectors, and returns an error if any selector is
// invalid.
func parseSelectors(lists ...[]metav1.LabelSelector) (out []selectors, err error) {
	for _, list := range lists {
		var all selectors
		for _, one := range list {
			s, parseErr := metav1.LabelSelectorAsSelector(&one)
			all = append(all, s)
			err = errors.Join(err, parseErr)
		}
		out = append(out, all)
	}
	return out, err
}

// Decode converts the metadata and spec of each object to T. It ignores decoding errors,
// because the API server has already validated the objects against their resource definition.
func Decode[T any](all []unstructured.Unstructured) []T {
	out := make([]T, len(all))
	for i, o := range all {
		// Keep only the metadata that matters here, because the objects are stored in a Config.
		meta := metav1.ObjectMeta{
			Namespace:         o.GetNamespace(),
			Name:              o.GetName(),
			UID:               o.GetUID(),
			Labels:            o.GetLabels(),
			CreationTimestamp: o.GetCreationTimestamp(),
		}
		text, _ := json.Marshal(map[string]any{"metadata": meta, "spec": o.Object["spec"]})
		_ = json.Unmarshal(text, &out[i])
	}
	return out
}

// toPool converts the IPAddressPool to a pool with the same allocation rules as in MetalLB.
func (a *IPAddressPool) toPool(namespaces []*corev1.Namespace) (*Pool, error) {
	spans, err := parseRanges(a.Spec.Addresses, false)
	p := &Pool{
		Namespace:     a.Namespace,
		Name:          a.Name,
		ranges:        spans,
		ExplicitOnly:  a.Spec.AutoAssign != nil && !*a.Spec.AutoAssign,
		avoidBuggyIPs: a.Spec.AvoidBuggyIPs,
		priority:      math.MaxInt,
	}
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

// applyToPools adds the advertisement's scope to each pool that it selects. pools[i] corresponds to
// specs[i], and nodes is keyed by quorate member name.
func (a *L2Advertisement) applyToPools(specs []IPAddressPool, pools []*Pool, nodes map[string]*corev1.Node) error {
	sels, err := parseSelectors(a.Spec.IPAddressPoolSelectors, a.Spec.NodeSelectors, a.Spec.ServiceSelectors)
	if name, bad := slicesx.Find(a.Spec.Interfaces, func(d string) bool {
		return d == "" || len(d) > 15 || strings.ContainsAny(d, "/: \t\n")
	}); bad {
		err = errors.Join(err, fmt.Errorf("interfaces: %q is not a valid interface name", name))
	}
	if err != nil {
		return err
	}
	scope := &Scope{
		Interfaces:    slices.Clone(a.Spec.Interfaces),
		ARPInterfaces: a.Spec.Interfaces,
		services:      sels[2],
	}
	// Unless exactly one interface is listed, add the empty name, which stands for the interface in
	// the VIP's subnet. Each node prefers that interface if it has one.
	if len(scope.Interfaces) != 1 {
		scope.Interfaces = append(scope.Interfaces, "")
	}
	for name, n := range nodes {
		if sels[1].match(n.Labels, true) {
			scope.Nodes = append(scope.Nodes, name)
		}
	}
	for i, p := range specs {
		if a.selects(p) {
			pools[i].Scopes = append(pools[i].Scopes, scope)
		}
	}
	return nil
}

// selects reports whether the advertisement is valid and applies to the pool.
func (a *L2Advertisement) selects(p IPAddressPool) bool {
	sels, err := parseSelectors(a.Spec.IPAddressPoolSelectors)
	if err != nil || p.Namespace != a.Namespace {
		return false
	}
	allPools := len(a.Spec.IPAddressPools)+len(sels[0]) == 0
	return allPools || slices.Contains(a.Spec.IPAddressPools, p.Name) || sels[0].match(p.Labels, false)
}
