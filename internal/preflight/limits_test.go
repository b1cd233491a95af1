package preflight

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestClusterLimitsApplyOnAnyMachine checks that a machine which is not a node does not report a
// file as valid if the cluster would reject it.
func TestClusterLimitsApplyOnAnyMachine(t *testing.T) {
	const head = "cluster: prod\nnode: n1\n" +
		"peers: ['[2001:db8:7::1]:7950', '[2001:db8:7::2]:7950', '[2001:db8:7::3]:7950']\n" +
		"key_file: /k\ndata_dir: /nowhere\nvips:\n"
	for name, tc := range map[string]struct {
		groups, addressesEach int
		keys, want            string
	}{
		"at the limit": {config.MaxGroups, 2, "", ""},
		"groups":       {config.MaxGroups + 1, 1, "", "has 2001 groups"},
		"addresses":    {17, 241, "", "has 4097 addresses"},
		"encoded size": {300, 1, "hooks: {active: [/h, " + strings.Repeat("x", 3200) + "]}",
			"maximum message size between nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			var b strings.Builder
			b.WriteString(head)
			for g := range tc.groups {
				fmt.Fprintf(&b, "  g%d: {addresses: [", g)
				for i := range tc.addressesEach {
					fmt.Fprintf(&b, "10.%d.%d.%d/32, ", g/250, g%250, i+1)
				}
				b.WriteString("], " + tc.keys + "}\n")
			}
			r := must.Get(Check(t.Context(), strings.NewReader(b.String()), "-"))(t)
			if len(r.Notes) == 0 || !strings.Contains(r.Notes[0], "not a node of cluster prod") {
				t.Errorf("Check() notes = %q, want the first to say that this machine is not a node", r.Notes)
			}
			if valid := tc.want == ""; r.Valid != valid || (r.Config != nil) != valid || r.OK || r.Starts {
				t.Errorf("Check(): Valid = %t, has a configuration = %t, OK = %t, Starts = %t; want %t, %t, false, false",
					r.Valid, r.Config != nil, r.OK, r.Starts, valid, valid)
			}
			if got := fmt.Sprint(messages(r)); !strings.Contains(got, tc.want) {
				t.Errorf("Check() findings = %.300s, want them to contain %q", got, tc.want)
			}
		})
	}
}
