package nftable

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/util/slicesx"
)

func TestMergePrefixes(t *testing.T) {
	for prefixes, want := range map[string]string{
		"10.0.0.9/24":                          "10.0.0.0-10.0.0.255",
		"10.1.0.0/16 10.0.0.0/8 10.0.0.0/8":    "10.0.0.0-10.255.255.255",
		"10.0.0.1/32 10.0.0.0/32 10.0.0.3/32":  "10.0.0.0-10.0.0.1 10.0.0.3-10.0.0.3",
		"0.0.0.0/8 0.0.0.0/0 255.255.255.0/24": "0.0.0.0-255.255.255.255",
		"fd00::/127 ::/128":                    "::-:: fd00::-fd00::1",
	} {
		merged := mergePrefixes(slicesx.Map(strings.Fields(prefixes), netip.MustParsePrefix))
		texts := slicesx.Map(merged, func(r addrRange) string { return fmt.Sprintf("%s-%s", r.first, r.last) })
		if got := strings.Join(texts, " "); got != want {
			t.Errorf("mergePrefixes(%s) = %s, want %s", prefixes, got, want)
		}
	}
}
