package config

import (
	"net/netip"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/tests/testutil/must"
)

// TestManualExamples checks that `quorate check` accepts each YAML example in the manual's
// configuration pages, on a host with the interfaces that they describe.
func TestManualExamples(t *testing.T) {
	// clusterKeys completes the examples that show only a part of the file.
	const clusterKeys = "cluster: prod\npeers: [10.0.0.1:7950, 10.0.0.2:7950, 10.0.0.3:7950]\n" +
		"key_file: /etc/quorate/cluster.key\n"
	host := Host{
		Name:      func() (string, error) { return "n1", nil },
		Addresses: func() ([]netip.Addr, error) { return []netip.Addr{netip.MustParseAddr("10.0.0.1")}, nil },
	}
	own := func(prefix string) LinkAddress {
		return LinkAddress{Prefix: netip.MustParsePrefix(prefix), Permanent: true}
	}
	links := []Link{
		{Name: "lo"},
		{Name: "eth0", Addresses: []LinkAddress{own("10.0.0.1/24"), own("2001:db8::1/64")}},
		{Name: "eth1", Addresses: []LinkAddress{own("192.0.2.1/24")}},
	}
	yamlBlock := regexp.MustCompile("(?s)( *)```yaml\n(.*?) *```")
	isComplete := regexp.MustCompile("(?m)^(cluster|election):")
	for _, page := range []string{"addresses", "bgp", "clouds", "configuration", "connections", "health-checks",
		"priorities", "vrrp"} {
		path := "docs/" + page + ".md"
		examples := yamlBlock.FindAllStringSubmatch(string(must.Get(os.ReadFile("../../"+path))(t)), -1)
		if len(examples) == 0 {
			t.Errorf("%s has no YAML examples, want at least one", path)
		}
		for _, e := range examples {
			indent := e[1]
			block := e[2]
			text := strings.ReplaceAll("\n"+block, "\n"+indent, "\n")
			if !isComplete.MatchString(text) {
				text = clusterKeys + text
			}
			cfg, err := host.Parse(path, []byte(text))
			if err == nil {
				err = CheckHost(cfg, links)
			}
			if err != nil {
				t.Errorf("an example in %s is rejected, want it accepted:\n%s\n%v", path, text, err)
			}
		}
	}
}
