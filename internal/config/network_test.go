package config

import (
	"net/netip"
	"os"
	"regexp"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestNetworkExamples checks that `quorate check` accepts each example in docs/network.md on a host
// with the interfaces that the page describes.
func TestNetworkExamples(t *testing.T) {
	b := must.Get(os.ReadFile("../../docs/network.md"))(t)
	host := Host{
		Name:      func() (string, error) { return "n1", nil },
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil },
	}
	own := func(prefix string) LinkAddress {
		return LinkAddress{Prefix: netip.MustParsePrefix(prefix), Permanent: true}
	}
	links := []Link{
		{Name: "eth0", Addresses: []LinkAddress{own("10.0.0.1/24"), own("2001:db8::1/64")}},
		{Name: "eth1", Addresses: []LinkAddress{own("192.0.2.1/24")}},
	}
	examples := regexp.MustCompile("(?s)```yaml\n(.*?)```").FindAllSubmatch(b, -1)
	if len(examples) < 2 {
		t.Fatalf("%d examples found", len(examples))
	}
	for _, e := range examples {
		cfg, err := host.Parse("docs/network.md", e[1])
		if err == nil {
			err = CheckHost(cfg, links)
		}
		if err != nil {
			t.Errorf("%s\n%v", e[1], err)
		}
	}
}
