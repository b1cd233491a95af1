package collect

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl/kernel"
)

// noDevice stands for the device of an address if there is none.
const noDevice = "any device"

// A DeviceOf says to which device of this host an address of a group belongs. The name is empty if there is none.
type DeviceOf func(fsm.Group, netip.Addr) string

// Look looks at the host once, for all addresses that will be asked for: there may be thousands.
func Look(k *kernel.Kernel) DeviceOf {
	v, err := k.Look()
	return func(g fsm.Group, a netip.Addr) string {
		name := g.DeviceOf(a)
		if name == "" && err == nil {
			name, _ = v.LinkFor(a, "")
		}
		return name
	}
}

// Uses returns the devices that a document's groups use on this host. Groups that are announced by BGP use no device.
func Uses(doc fsm.Document, deviceOf DeviceOf) []Use {
	var out []Use
	for _, g := range doc.Groups {
		if g.Routed() {
			continue // clients find it by the routers, and not on a LAN
		}
		for _, p := range g.Addresses {
			addr := p.Addr()
			name := cmp.Or(deviceOf(g, addr), noDevice)
			i := slices.IndexFunc(out, func(u Use) bool { return u.Device == name })
			if i < 0 {
				i = len(out)
				out = append(out, Use{Device: name})
			}
			u := &out[i]
			u.Serves = append(u.Serves, addr)
			if addr.Is4() && p.IsSingleIP() {
				u.Single = append(u.Single, addr)
			}
			if len(g.Routes)+len(g.Rules) > 0 {
				u.Led = append(u.Led, addr)
			}
			u.VMAC = u.VMAC || g.VMAC
			if g.VRRP.ID != 0 && len(g.VRRP.Unicast) == 0 {
				u.Adverts4, u.Adverts6 = u.Adverts4 || addr.Is4(), u.Adverts6 || addr.Is6()
			}
		}
	}
	return out
}
