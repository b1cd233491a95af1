package admin

import (
	"net/netip"
	"testing"
	"time"

	"github.com/quorate/quorate/vipctl/kernel"
)

func TestForeignVIPProblems(t *testing.T) {
	got := foreignVIPProblems(mustParse(t, before), []kernel.InterfaceAddress{
		{Link: "eth0", Prefix: netip.MustParsePrefix("10.0.0.5/24"), Valid: time.Hour},     // not a VIP
		{Link: "eth0", Prefix: netip.MustParsePrefix("10.0.0.201/32"), Valid: time.Second}, // another cluster's
		{Link: "eth0", Prefix: netip.MustParsePrefix("10.0.0.202/24")},                     // static
	})
	if len(got) != 1 || got[0].Path != "vips.web.addresses[10.0.0.201]" {
		t.Errorf("foreignVIPProblems = %v, want one problem, at vips.web.addresses[10.0.0.201]", got)
	}
	permanent := []kernel.InterfaceAddress{{Prefix: netip.MustParsePrefix("10.0.0.201/32"), PermanentVIP: true}}
	if got := foreignVIPProblems(mustParse(t, before), permanent); len(got) != 1 {
		t.Errorf("foreignVIPProblems(another cluster's permanent VIP) = %v, want one problem", got)
	}
}
