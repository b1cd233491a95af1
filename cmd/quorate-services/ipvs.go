package main

import (
	"net/netip"

	"github.com/quorate/quorate/cmd/quorate-services/internal/firewall"
	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// ipvsInterface is the interface to which kube-proxy in ipvs mode adds every published address.
const ipvsInterface = "kube-ipvs0"

// ipvsAddrs returns the addresses on this host's ipvsInterface, or nil if there is none.
func ipvsAddrs() map[netip.Addr]bool {
	index, err := rtnetlink.InterfaceIndex(ipvsInterface)
	if err != nil {
		return nil
	}
	all, _ := firewall.InterfaceAddrs(index) // the next pass tries again
	return all
}

// reportIPVS records a problem for each Service whose VIP is among addrs, the addresses on the
// member's ipvsInterface. The problem replaces any other, because it makes nodes refuse the VIP.
func (pl *plan) reportIPVS(member string, addrs map[netip.Addr]bool) {
	for _, c := range pl.claims {
		for _, a := range service.PublishedAddrs(c.svc) {
			if !addrs[a] {
				continue
			}
			c.setProblem("UnsupportedProxyMode",
				"VIP %s cannot fail over, because kube-proxy in ipvs mode has added it to node %s. "+
					"Set mode to iptables or nftables in the KubeProxyConfiguration (flag --proxy-mode), "+
					"and then drain and reboot each node", a, pl.nodeName(member))
		}
	}
}
