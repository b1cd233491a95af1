package config

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

func TestIneffectiveWeights(t *testing.T) {
	const checks = `checks:
  small: {tcp: "127.0.0.1:1", weight: -20}
  exact: {tcp: "127.0.0.1:2", weight: -50}
  bonus: {tcp: "127.0.0.1:3", weight: 2}
  plain: {tcp: "127.0.0.1:4"}
`
	const prefer = "placement: priority, priority: {n1: 150, n2: 100}, "
	for _, tt := range []struct {
		group    string
		election Election
		nodes    int
		want     string
	}{
		{prefer + "checks: [small]", ElectRaft, 2,
			"its priority is 130, and the next node has at most 100; use a weight of -51 or lower"},
		{prefer + "checks: [exact]", ElectRaft, 3, "its priority is 100"}, // a tie moves nothing
		{prefer + "checks: [bonus, plain]", ElectRaft, 2, "at most 102"},
		{prefer + "track_interfaces: [{name: eth1, weight: -5}]", ElectRaft, 2, "its priority is 145"},
		{prefer + "checks: [exact, bonus]", ElectRaft, 2, ""},
		{prefer + "checks: [plain]", ElectRaft, 2, ""},
		{"checks: [small]", ElectRaft, 3, ""},
		{"placement: priority, checks: [small]", ElectRaft, 3, ""},
		{"placement: priority, priority: {n1: 110, n2: 50}, checks: [small]", ElectRaft, 2, "at most 50"},
		{"placement: priority, priority: {n1: 110, n2: 50}, checks: [small]", ElectRaft, 3, ""}, // n3 has 100
		{"placement: priority, priority: {n1: 254, n2: 253}, checks: [bonus]", ElectRaft, 2, "at most 254"},
		{"placement: priority, priority: {n1: 150, n2: 0}, checks: [small]", ElectRaft, 2, ""},
		{"checks: [exact]", ElectVRRP, 0, "without preempt"},
		{"placement: priority, preempt: true, checks: [exact]", ElectVRRP, 0, ""},
	} {
		doc := must.Get(ParseDocument("x.yaml",
			[]byte(checks+"vips:\n  web: {addresses: [10.0.0.200/24], "+tt.group+"}\n")))(t)
		got := IneffectiveWeights(doc, tt.election, tt.nodes)
		if tt.want == "" && len(got) > 0 ||
			tt.want != "" && (len(got) != 1 || !strings.Contains(got[0].String(), tt.want)) {
			t.Errorf("IneffectiveWeights({%s}, %d nodes) = %q, want one warning containing %q (empty means none)",
				tt.group, tt.nodes, got, tt.want)
		}
	}
}
