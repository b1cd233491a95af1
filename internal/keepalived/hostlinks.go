package keepalived

import (
	"cmp"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file distinguishes keepalived's interfaces from the user's. A name proves nothing, because
// keepalived picks another one if the name is taken, and leaves the existing interface alone.

// identifyVirtualLinks compares n.virtualLinks with the interfaces of the host, if those are known.
func (n *node) identifyVirtualLinks() {
	for name, l := range n.virtualLinks {
		if named, exists := n.hostLink(name); exists {
			l.isNameTaken = !l.resembles(named)
		}
		parent, _ := n.hostLink(l.parent)
		found, _ := slicesx.Find(n.Links, func(h config.Link) bool {
			// An ipvlan has no MAC address of its own, so it must have the expected name.
			return l.resembles(h) && isStackedOn(h, parent) && (l.mac != "" || h.Name == name)
		})
		l.nameOnHost = found.Name
	}
	for _, in := range n.instances {
		if l := n.virtualLinks[in.iface]; l != nil {
			l.isInDoubt = !l.isNameTaken && l.nameOnHost != in.iface
		}
	}
}

// linkNamed returns the interface of keepalived that the instance user means by name, or nil if the name
// may refer to one of the host's own. user is nil outside an instance.
func (n *node) linkNamed(name string, user *instance) *virtualLink {
	l := n.virtualLinks[name]
	if l == nil || l.isNameTaken || l.isInDoubt && l.owner != user {
		return nil
	}
	return l
}

// hostLink returns the host's interface with the given name or alternative name.
func (n *node) hostLink(name string) (config.Link, bool) {
	return slicesx.Find(n.Links, func(h config.Link) bool { return h.HasName(name) })
}

// resembles reports whether h has the type and the MAC address of l. It ignores the parent, because the
// file may be that of another host, whose interfaces have other names.
func (l *virtualLink) resembles(h config.Link) bool {
	if l.mac == "" {
		return h.IPVLANParent != ""
	}
	return h.MacvlanParent != "" && h.MAC == l.mac
}

// isStackedOn reports whether the macvlan or ipvlan h can have been created on parent. The kernel
// attaches a macvlan that is created on another macvlan to the parent of that one, and likewise an ipvlan.
func isStackedOn(h, parent config.Link) bool {
	if h.MacvlanParent != "" {
		return h.MacvlanParent == cmp.Or(parent.MacvlanParent, parent.Name)
	}
	return h.IPVLANParent == cmp.Or(parent.IPVLANParent, parent.Name)
}
