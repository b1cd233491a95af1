package admin

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// routerWarnings warns where the change from a to b needs the same change on the VRRP routers outside the
// cluster. A backup router is silent, so the cluster cannot know whether there is one.
func routerWarnings(a, b *fsm.Document) (warnings []string) {
	groupByVIP := map[netip.Addr]*fsm.Group{} // not by name, because a group can be renamed
	for i := range b.Groups {
		for _, vip := range b.Groups[i].ScopedAddrs() {
			groupByVIP[vip] = &b.Groups[i]
		}
	}
	groupsByText := map[string][]string{}
	for _, old := range a.Groups {
		vip, stays := slicesx.Find(old.ScopedAddrs(), func(vip netip.Addr) bool {
			return groupByVIP[vip] != nil && !old.Specs[vip.WithZone("")].Unadvertised
		})
		if old.VRRP.ID == 0 || !stays {
			continue
		}
		g := groupByVIP[vip]
		if text := routerWarning(&old, g); text != "" {
			groupsByText[text] = append(groupsByText[text], g.Name)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(groupsByText)) {
		warnings = append(warnings, humanize.JoinTruncated(groupsByText[text])+": "+text)
	}
	return warnings
}

// routerWarning returns the warning for a group with VRRP that changes from a to b, or "".
func routerWarning(a, b *fsm.Group) string {
	const condition = "If keepalived or another VRRP router shares these VIPs, "
	if b.VRRP.ID == 0 {
		return "the adverts stop. " + condition + "remove them from that router first, or two hosts will serve them"
	}
	changed := changedSharedSettings(a, b)
	if len(changed) == 0 {
		return ""
	}
	return "the adverts change (" + humanize.Join(changed) + "). " + condition +
		"make the same change there, or two hosts can serve them; see docs/vrrp.md#change-a-shared-group"
}

// changedSharedSettings names the settings that differ between a and b, and on which all routers of a
// virtual router must agree.
func changedSharedSettings(a, b *fsm.Group) (changed []string) {
	x, y := a.VRRP, b.VRRP
	sendsV2 := func(v fsm.VRRP) bool { return v.Version == 2 || v.AlsoV2 }
	dropsVersion := sendsV2(x) && !sendsV2(y) || x.Version == 3 && y.Version != 3
	keepsV2 := sendsV2(x) && sendsV2(y)
	dropsPeer := len(slicesx.Difference(peerAddrs(x), peerAddrs(y))) > 0
	for _, s := range []struct {
		name    string
		differs bool
	}{
		{"address list", !maps.Equal(slicesx.Set(a.VRRPAddrs()), slicesx.Set(b.VRRPAddrs()))},
		{"id", x.ID != y.ID},
		{"interface", a.AdvertInterface() != b.AdvertInterface()},
		{"version", dropsVersion},
		{"interval", keepsV2 && x.Interval != y.Interval},
		{"password", keepsV2 && x.Password != y.Password},
		{"checksum", x.Checksum != y.Checksum && y.Checksum != fsm.ChecksumAuto},
		{"unicast", dropsPeer || len(x.Unicast) == 0 && len(y.Unicast) > 0},
	} {
		if s.differs {
			changed = append(changed, s.name)
		}
	}
	return changed
}

func peerAddrs(v fsm.VRRP) []netip.Addr {
	return slicesx.Map(v.Unicast, func(p fsm.UnicastPeer) netip.Addr { return p.Addr })
}
