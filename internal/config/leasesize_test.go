package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestLeaseForManyGroups(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		groups      int
		lease, want string
	}{
		{1000, "", ""},
		{1001, "", "set lease: 500ms"},
		{MaxGroups, "lease: 400ms\n", "set lease: 500ms"},
		{MaxGroups, "lease: 500ms\n", ""},
		{300, "lease: 50ms\n", "set lease: 250ms"},
	} {
		var b strings.Builder
		b.WriteString("cluster: c\nnode: n1\naddress: 10.0.0.1:7950\nkey_file: /k\ndata_dir: /d\n")
		b.WriteString("peers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\n" + tt.lease + "vips:\n")
		for g := range tt.groups {
			fmt.Fprintf(&b, "  g%d: {addresses: [10.1.%d.%d/32], interface: eth0}\n", g, g/250, 1+g%250)
		}
		cfg, err := Parse("node.yaml", []byte(b.String()))
		if err != nil {
			t.Fatalf("Parse(%d groups, %q) = %v, want no error", tt.groups, tt.lease, err)
		}
		got := strings.Join(cfg.Warnings, "\n")
		if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
			t.Errorf("Parse(%d groups, %q) warnings = %q, want %q (empty means none)", tt.groups, tt.lease, got, tt.want)
		}
	}
}
