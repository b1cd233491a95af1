package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"sigs.k8s.io/yaml"

	"github.com/quorate/quorate/cmd/quorate-services/internal/pool"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// objects parses YAML documents into the form in which the API server returns them.
func objects(t *testing.T, text string) (out []unstructured.Unstructured) {
	t.Helper()
	for one := range strings.SplitSeq(text, "\n---\n") {
		var o unstructured.Unstructured
		must.Do(t, yaml.Unmarshal([]byte(one), &o.Object))
		out = append(out, o)
	}
	return out
}

// TestMetalLB checks how each field of MetalLB's pools and advertisements affects a Service's VIP,
// interface and nodes.
func TestMetalLB(t *testing.T) {
	from := pool.Decode[pool.IPAddressPool](objects(t,
		`{metadata: {name: cheap, namespace: m}, spec: {addresses: [10.0.0.0/30, "2001:db8::/126"], avoidBuggyIPs: true}}
---
{metadata: {name: dear, namespace: m, labels: {kind: dear}},
  spec: {addresses: ["192.0.2.0 - 192.0.2.1"], autoAssign: false}}
---
{metadata: {name: late, namespace: m}, spec: {addresses: [10.1.0.0/31], serviceAllocation: {namespaces: [a]}}}
---
{metadata: {name: soon, namespace: m}, spec: {addresses: [10.2.0.0/32],
  serviceAllocation: {priority: 9, namespaceSelectors: [{matchLabels: {team: x}}],
    serviceSelectors: [{matchExpressions: [{key: app, operator: In, values: [web]}]}]}}}
---
{metadata: {name: silent, namespace: m}, spec: {addresses: [10.3.0.0/32], autoAssign: false}}`))
	ads := pool.Decode[pool.L2Advertisement](objects(t,
		`{metadata: {name: one, namespace: m},
  spec: {ipAddressPools: [cheap, late, soon], nodeSelectors: [{matchLabels: {rack: "1"}}], interfaces: [eth1]}}
---
{metadata: {name: two, namespace: m},
  spec: {ipAddressPoolSelectors: [{matchLabels: {kind: dear}}], serviceSelectors: [{matchLabels: {app: web}}]}}
---
{metadata: {name: elsewhere, namespace: other}, spec: {}}`))
	racks := map[string]*corev1.Node{
		"n1": {ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"rack": "1"}}},
		"n2": {},
		"n3": {ObjectMeta: metav1.ObjectMeta{Labels: map[string]string{"rack": "1"}}},
	}
	namespaces := []*corev1.Namespace{
		{ObjectMeta: metav1.ObjectMeta{Name: "b", Labels: map[string]string{"team": "x"}}},
	}
	active, warnings := pool.Config{}.Update(from, ads, nil)
	if len(warnings) > 0 {
		t.Fatalf("Update() with valid pools and advertisements warns %v, want no warning", warnings)
	}
	all := active.Resolve(namespaces, racks)
	for _, tt := range []struct{ name, namespace, app, annotation, want string }{
		{"no annotation", "default", "", "", "10.0.0.1 eth1 [n2]"},
		{"pool for a namespace", "a", "", "", "10.1.0.0 eth1 [n2]"},
		{"pool for a namespace label", "b", "web", "", "10.2.0.0 eth1 [n2]"},
		{"Service without the label", "b", "", "", "10.0.0.1 eth1 [n2]"},
		{"named pool", "default", "web", "metallb.io/address-pool=dear", "192.0.2.0  []"},
		{"named pool, old prefix", "default", "web", "metallb.universe.tf/address-pool=dear", "192.0.2.0  []"},
		{"requested address", "default", "web", "metallb.io/loadBalancerIPs=192.0.2.1", "192.0.2.1  []"},
		{"announced for other Services", "default", "", "metallb.io/loadBalancerIPs=192.0.2.1", "NotAnnounced"},
		{"not announced", "default", "", "metallb.io/address-pool=silent", "NotAnnounced"},
		{"address of a restricted pool", "default", "", "metallb.io/loadBalancerIPs=10.1.0.1", "AddressRefused"},
		{"address in avoidBuggyIPs", "default", "", "metallb.io/loadBalancerIPs=10.0.0.0", "AddressRefused"},
	} {
		s := newService("web", 1, "", "", 80)
		s.Namespace = tt.namespace
		s.Labels = map[string]string{"app": tt.app}
		key, value, _ := strings.Cut(tt.annotation, "=")
		s.Annotations[key] = value
		pl := newPlan(planInput{members: nodes, maxVIPs: 1, pools: all, services: []*corev1.Service{s}})
		got := ""
		for _, g := range pl.desiredGroups() {
			got = fmt.Sprint(g.addr, " ", g.Interface, " ", g.excludedNodes)
		}
		got += pl.claims[0].reason
		if got != tt.want {
			t.Errorf("%s: VIP, interface and excluded nodes, or reason = %q (message %q), want %q",
				tt.name, got, pl.claims[0].message, tt.want)
		}
	}
}

// TestSharing checks that Services in different namespaces share a VIP if they have the same
// sharing key, and that Services in one namespace also share it if both request the address.
func TestSharing(t *testing.T) {
	for _, tt := range []struct {
		namespace, firstKey, secondKey string
		requestsAddr                   bool // the second Service requests the address of the first
		wantShared                     bool
	}{
		{"default", "", "", true, true},
		{"default", "", "", false, false},
		{"default", "k", "k", false, true},
		{"default", "k", "", true, false},
		{"other", "", "", true, false},
		{"other", "k", "k", true, true},
		{"other", "k", "l", true, false},
	} {
		first := newService("first", 2, "", "10.0.0.9", 80)
		second := newService("second", 1, "", "", 81)
		if tt.requestsAddr {
			second = newService("second", 1, "", "10.0.0.9", 81)
		}
		second.Namespace = tt.namespace
		first.Annotations["quorate/share"] = tt.firstKey
		second.Annotations["metallb.universe.tf/allow-shared-ip"] = tt.secondKey
		got := publishPlan(newPlan(planInput{
			members:  nodes,
			maxVIPs:  4,
			pools:    poolsOf(t, "10.0.0.9"),
			services: []*corev1.Service{first, second},
		}))
		if got["first"] != "10.0.0.9" || (got["second"] != "") != tt.wantShared {
			t.Errorf("%+v: assigned VIPs = %v, want first on 10.0.0.9, and second with a VIP = %t",
				tt, got, tt.wantShared)
		}
	}
}

// TestRecordRefusals checks that a VIP that the nodes refuse does not cost another Service its VIP.
// The refusals have the format of the daemon's errors.
func TestRecordRefusals(t *testing.T) {
	c := &controller{planInput: planInput{refusals: map[any]refusal{}}}
	var all []*corev1.Service
	for i, name := range []string{"good", "lonely", "bad", "own"} {
		all = append(all, newService(name, -i, "", fmt.Sprint("10.0.0.", i+1), 80))
	}
	// Another controller assigned this address and left it on a host.
	all[3].Status.LoadBalancer.Ingress = []corev1.LoadBalancerIngress{{IP: "10.0.0.4"}}
	maxVIPs := 4
	plan := func() *plan {
		s := planInput{
			members:  nodes,
			maxVIPs:  maxVIPs,
			pools:    poolsOf(t, "10.0.0.1-10.0.0.9"),
			services: all,
			refusals: c.refusals,
		}
		return newPlan(s)
	}
	for range maxApplyAttempts {
		pl := plan()
		groups := pl.desiredGroups()
		var refused []api.KeyError
		for _, g := range groups {
			for _, n := range nodes {
				excluded := slices.Contains(g.excludedNodes, n)
				if n == "n2" && g.services[0].Name == "own" ||
					!excluded && (g.services[0].Name == "bad" || g.services[0].Name == "lonely" && n != "n1") {
					refused = append(refused, api.KeyError{
						Node: n,
						Key:  fmt.Sprintf("vips.%s.addresses[%s]", g.name, g.addr),
						Code: config.CodeNoSubnet,
					})
				}
			}
		}
		if refused == nil {
			break
		}
		if !c.recordRefusals(pl, groups, refused) {
			t.Fatalf("recordRefusals() = false, want it to recognize these refusals:\n%+v", refused)
		}
	}
	pl := plan()
	groups := pl.desiredGroups()
	var got []string
	for _, g := range groups {
		got = append(got, fmt.Sprint(g.services[0].Name, g.excludedNodes))
	}
	if want := []string{"good[]", "lonely[n2 n3]"}; !slices.Equal(got, want) {
		t.Errorf("groups and their excluded nodes after the refusals = %v, want %v", got, want)
	}
	for _, cl := range pl.claims[2:] {
		if cl.reason != "AddressRefused" || !strings.Contains(cl.message, "is not in any subnet") {
			t.Errorf("Service %s has reason %q and message %q, want AddressRefused with the node's error",
				cl.svc.Name, cl.reason, cl.message)
		}
	}
	all = append(all, newService("fits", -8, "", "", 80), newService("too-many", -9, "", "", 80))
	maxVIPs = 4
	pl = plan()
	if len(pl.desiredGroups()) != 3 || !strings.Contains(pl.claims[len(all)-1].message, "at most") {
		t.Errorf("with more Services than maxVIPs: groups = %v, message of the last Service = %q; want 3 groups and the limit",
			pl.desiredGroups(), pl.claims[len(all)-1].message)
	}
}
