package admin

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

func linkWithAddresses(name string, addresses ...string) config.Link {
	l := config.Link{Name: name}
	for _, a := range addresses {
		l.Addresses = append(l.Addresses, config.LinkAddress{Prefix: netip.MustParsePrefix(a)})
	}
	return l
}

func TestHostSubnets(t *testing.T) {
	lo := linkWithAddresses("lo", "127.0.0.1/8", "10.9.0.1/24")
	lo.Loopback = true
	eth0 := linkWithAddresses("eth0", "2001:db8::1/64", "10.0.0.1/24", "10.0.0.2/24", "fe80::1/64", "10.5.0.1/32")
	eth0.AltNames = []string{"ens3"}
	crowded := linkWithAddresses("eth2")
	for i := range maxSubnets {
		crowded.Addresses = append(crowded.Addresses, linkWithAddresses("", fmt.Sprintf("10.2.%d.1/24", i)).Addresses...)
	}
	const vip = "10.1.0.100/24"
	links := []config.Link{lo, eth0, linkWithAddresses("eth1", vip), crowded, linkWithAddresses("eth3", "10.3.0.1/16")}
	doc := fsm.Document{Groups: []fsm.Group{{Name: "web", Addresses: []netip.Prefix{netip.MustParsePrefix(vip)}}}}

	const want = "map[ens3:[10.0.0.0/24 2001:db8::/64] eth0:[10.0.0.0/24 2001:db8::/64] eth3:[10.3.0.0/16]]"
	if got := fmt.Sprint(hostSubnets(links, doc)); got != want {
		t.Errorf("hostSubnets() = %s, want %s", got, want)
	}
}
