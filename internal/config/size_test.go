package config

import (
	"fmt"
	"strings"
	"testing"
)

// TestLargestDocument checks that a cluster configuration at the group and address limits is
// accepted, and that a larger one is rejected.
func TestLargestDocument(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		groups, addresses int
		vmac              bool
		want              string
	}{
		{groups: MaxGroups, addresses: maxAddresses},
		{groups: MaxGroups + 1, addresses: MaxGroups + 1, want: "has 2001 groups, but a cluster supports at most 2000"},
		{
			groups:    100,
			addresses: maxAddresses + 1,
			want:      "has 4097 addresses including virtual MAC addresses, but the fence supports at most 4096 per host",
		},
		{groups: 100, addresses: maxAddresses - 99, vmac: true, want: "has 4097 addresses"},
	} {
		var b strings.Builder
		b.WriteString("vips:\n")
		for g := range c.groups {
			fmt.Fprintf(&b, "  g%d:\n    interface: eth0\n    addresses: [", g)
			for i := g; i < c.addresses; i += c.groups {
				fmt.Fprintf(&b, "10.1.%d.%d/32, ", i/250, 1+i%250)
			}
			b.WriteString("]\n")
			if c.vmac {
				fmt.Fprintf(&b, "    vmac: true\n    vrrp: {id: %d}\n", g+1)
			}
		}
		_, err := ParseDocument("many.yaml", []byte(b.String()))
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("ParseDocument(%d groups, %d addresses) = %.500v, want an error containing %q (empty means success)",
				c.groups, c.addresses, err, c.want)
		}
		own := "cluster: c\nnode: n1\naddress: 10.0.0.1:7950\npeers: [10.0.0.1:7950]\nkey_file: /k\ndata_dir: /d\n"
		cfg, err := Parse("node.yaml", []byte(own+b.String()))
		if err != nil {
			t.Errorf("Parse(%d groups, %d addresses) = %.500v, want no error, so that an existing node still starts",
				c.groups, c.addresses, err)
			continue
		}
		links := []Link{link("lo", "127.0.0.1/8"), link("eth0", "10.0.0.1/24")}
		if err := CheckFirstStart(cfg, links); (err == nil) != (c.want == "") {
			t.Errorf("CheckFirstStart(%d groups, %d addresses) = %.500v, want an error = %t",
				c.groups, c.addresses, err, c.want != "")
		}
	}
}
