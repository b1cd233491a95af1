package admin

import (
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
)

// allow keeps those who may use the socket from getting the rights of the daemon's user. Only that user and root may make the
// daemons do something new.
func (n Orders) allow(before, after fsm.Document, who string) error {
	if api.Trusted(who) {
		return nil
	}
	links, err := n.Links(after)
	if err != nil {
		return err
	}
	return mayHave(before, after, links, who)
}

// mayHave says what a document has that only the daemon's user and root may have the daemons do. links are the devices of this host.
func mayHave(before, after fsm.Document, links []config.Link, who string) error {
	known := map[string]bool{}
	for _, a := range before.Actions() {
		known[fmt.Sprintf("%#v", a.Does)] = true
	}
	for _, a := range after.Actions() {
		if _, local := a.Does.(fsm.Local); !local && !known[fmt.Sprintf("%#v", a.Does)] { // all users of the host can see what is local
			return fmt.Errorf("%s: user %s may not say what the daemons run, read, ask or route: apply it as root, "+
				"or give that user the right to: with sudo, to run `quorate apply`. (Earlier versions let all of group quorate do that)", a.Path, who)
		}
	}
	had := networks(before, links)
	for _, l := range links {
		for _, a := range l.Addresses {
			had[network{l.Name, a.Prefix.Masked()}] = true
		}
	}
	for n := range networks(after, links) {
		if !n.within(had) {
			return fmt.Errorf("vips: the document would have the owner's host send all that is for %s out by the device of an address, because that has this "+
				"network, and user %s may not say where traffic goes: apply it as root, or write the address with /%d", n.to, who, n.to.Addr().BitLen())
		}
	}
	return nil
}

// A network is one that a host reaches by a device.
type network struct {
	device string
	to     netip.Prefix
}

// networks returns what a host with these devices reaches by the document's addresses.
func networks(d fsm.Document, links []config.Link) map[network]bool {
	out := map[network]bool{}
	for _, g := range d.Groups {
		for _, p := range g.Addresses {
			if !p.IsSingleIP() && !g.Specs[p.Addr()].NoPrefixRoute {
				out[network{config.DeviceOf(g, p.Addr(), links), p.Masked()}] = true
			}
		}
	}
	return out
}

// within reports whether the network is one of these, or a part of one.
func (n network) within(all map[network]bool) bool {
	for bits := n.to.Bits(); bits > 0; bits-- {
		if wider, _ := n.to.Addr().Prefix(bits); all[network{n.device, wider}] {
			return true
		}
	}
	return false
}
