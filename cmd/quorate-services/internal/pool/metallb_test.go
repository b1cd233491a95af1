package pool

import (
	"fmt"
	"testing"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/yaml"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/tests/testutil/must"
)

func fromYAML[T any](t *testing.T, text string) *T {
	t.Helper()
	v := new(T)
	must.Do(t, yaml.Unmarshal([]byte(text), v))
	return v
}

func TestBadPool(t *testing.T) {
	namespaces := []*corev1.Namespace{{}} // an invalid selector must not be evaluated
	for _, bad := range []string{
		`{spec: {addresses: [web]}}`,
		`{spec: {addresses: [], serviceAllocation: {serviceSelectors: [{matchExpressions: [{key: a, operator: Like}]}]}}}`,
		`{spec: {addresses: [], serviceAllocation: {namespaceSelectors: [{matchExpressions: [{key: a, operator: Like}]}]}}}`,
	} {
		if _, err := fromYAML[IPAddressPool](t, bad).toPool(namespaces); err == nil {
			t.Errorf("toPool(%s) succeeded, want an error", bad)
		}
	}
}

// TestBadAdvertisement checks that an L2Advertisement is rejected before it can make the cluster
// configuration invalid.
func TestBadAdvertisement(t *testing.T) {
	for _, bad := range []string{
		`{spec: {interfaces: ["eth0, checks: [x]"]}}`,
		`{spec: {interfaces: [""]}}`,
		`{spec: {nodeSelectors: [{matchExpressions: [{key: a, operator: Like}]}]}}`,
	} {
		if err := fromYAML[L2Advertisement](t, bad).applyToPools(nil, nil, nil); err == nil {
			t.Errorf("applyToPools(%s) succeeded, want an error", bad)
		}
	}
}

func TestPoolsSwapRanges(t *testing.T) {
	pools := func(a, b string) []IPAddressPool {
		const format = "- {metadata: {name: a}, spec: {addresses: [%s]}}\n- {metadata: {name: b}, spec: {addresses: [%s]}}"
		return *fromYAML[[]IPAddressPool](t, fmt.Sprintf(format, a, b))
	}
	for _, tt := range []struct{ a, b, want string }{
		{"10.0.0.2", "10.0.0.1", "[[10.0.0.2] [10.0.0.1]] 0"},
		{"10.0.0.2", "10.0.0.2", "[[10.0.0.1] [10.0.0.2]] 1"}, // the edited pool yields
		{"10.0.0.2", "typo", "[[10.0.0.1] [10.0.0.2]] 2"},
	} {
		accepted, _, warnings := acceptPools(pools("10.0.0.1", "10.0.0.2"), pools(tt.a, tt.b))
		ranges := slicesx.Map(accepted, func(p IPAddressPool) []string { return p.Spec.Addresses })
		if got := fmt.Sprint(ranges, len(warnings)); got != tt.want {
			t.Errorf("acceptPools(a: %s, b: %s): ranges and number of warnings = %s, want %s", tt.a, tt.b, got, tt.want)
		}
	}
}
