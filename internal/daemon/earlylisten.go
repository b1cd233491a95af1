package daemon

import (
	"cmp"
	"context"
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vrrpcompat"
)

// listenEarly makes the speaker listen for the virtual routers in the configuration file, so that the wait
// for an external router overlaps with the election. If the cluster configuration turns out to have other
// ones, the node listens for those when it learns them.
func (n *memberNode) listenEarly(context.Context) error {
	for _, g := range n.cfg.Document.Groups {
		if g.VRRP.ID == 0 || n.cfg.Role == fsm.Witness {
			continue
		}
		listening := map[vrrpcompat.Family]bool{}
		for _, addr := range g.Addrs() {
			family := vrrpcompat.FamilyOf(addr)
			if listening[family] {
				continue
			}
			listening[family] = true
			if link, err := n.advertLink(&g, addr); err == nil {
				n.speaker.ListenEarly(link, family, vrrpcompat.VRID(g.VRRP.ID))
			}
		}
	}
	return nil
}

// advertLink returns the interface on which the group g advertises addr.
func (n *memberNode) advertLink(g *fsm.Group, addr netip.Addr) (string, error) {
	if name := cmp.Or(g.VRRP.Interface, g.InterfaceOf(addr)); name != "" {
		return n.host.LinkByName(name, addr)
	}
	return n.host.LinkFor(addr, "")
}
