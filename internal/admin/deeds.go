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
func (n Commands) authorize(before, after fsm.Document, user string) error {
	if api.IsPrivileged(user) {
		return nil
	}
	links, err := n.Links(after)
	if err != nil {
		return err
	}
	return checkUnprivilegedChange(before, after, links, user)
}

// mayHave says what a document has that only the daemon's user and root may have the daemons do. links are the devices of this host.
func checkUnprivilegedChange(before, after fsm.Document, links []config.Link, user string) error {
	known := map[string]bool{}
	for _, a := range before.Actions() {
		known[fmt.Sprintf("%#v", a.Does)] = true
	}
	for _, a := range after.Actions() {
		if _, local := a.Does.(fsm.Local); !local && !known[fmt.Sprintf("%#v", a.Does)] { // all users of the host can see what is local
			return fmt.Errorf("%s: user %s may not say what the daemons run, read, ask or route: apply it as root, "+
				"or give that user the right to: with sudo, to run `quorate apply`. (Earlier versions let all of group quorate do that)", a.Path, user)
		}
	}
	existing := connectedRoutes(before, links)
	for _, l := range links {
		for _, a := range l.Addresses {
			existing[connectedRoute{l.Name, a.Prefix.Masked()}] = true
		}
	}
	for n := range connectedRoutes(after, links) {
		if !n.isCoveredBy(existing) {
			return fmt.Errorf("vips: the document would have the owner's host send all that is for %s out by the device of an address, because that has this "+
				"network, and user %s may not say where traffic goes: apply it as root, or write the address with /%d", n.prefix, user, n.prefix.Addr().BitLen())
		}
	}
	return nil
}

// A network is one that a host reaches by a device.
type connectedRoute struct {
	device string
	prefix netip.Prefix
}

// networks returns what a host with these devices reaches by the document's addresses.
func connectedRoutes(d fsm.Document, links []config.Link) map[connectedRoute]bool {
	out := map[connectedRoute]bool{}
	for _, g := range d.Groups {
		for _, p := range g.Addresses {
			if !p.IsSingleIP() && !g.Specs[p.Addr()].NoPrefixRoute {
				out[connectedRoute{config.VIPInterface(g, p.Addr(), links), p.Masked()}] = true
			}
		}
	}
	return out
}

// within reports whether the network is one of these, or a part of one.
func (n connectedRoute) isCoveredBy(all map[connectedRoute]bool) bool {
	for bits := n.prefix.Bits(); bits > 0; bits-- {
		if wider, _ := n.prefix.Addr().Prefix(bits); all[connectedRoute{n.device, wider}] {
			return true
		}
	}
	return false
}
