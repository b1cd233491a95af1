package forecast

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// An unhealthy successor may still serve the clients. This file picks out the faults with which it is known
// not to. Only those may block maintenance, because a doubt can last for as long as the cluster runs.

// knownFault returns the value of nodestatus.Outcome.KnownFault for the group g.
func (s *scenario) knownFault(g *fsm.Group, successors []int) string {
	for _, i := range successors {
		m := s.members[i]
		for _, obstacle := range s.in.Verdict(m.node, g) {
			if preventsService(obstacle, m) {
				return obstacle.String()
			}
		}
		if setting, found := s.blockingSetting(m, g); found {
			return describeSetting(m, setting) + " blocks one of the VIPs"
		}
	}
	return ""
}

// preventsService reports whether the obstacle is known to keep m from serving clients now. A node without
// an address of its own may reach them on the LAN, and a backoff only recalls an earlier failure.
func preventsService(o eligibility.Obstacle, m member) bool {
	switch o.Unfit {
	case 0: // the decision has taken the obstacle into account
		return false
	case election.UnfitCheckFailed:
		return true
	case election.UnfitNoLAN: // also reported for lack of proof, and for minutes after a repair
		return m.HasLostLAN || o.Group.UsesBGP()
	}
	return o.Effect == eligibility.Excluded
}

// blockingSetting returns a host setting of m that blocks a VIP of g which works on the owner.
func (s *scenario) blockingSetting(m member, g *fsm.Group) (diagnose.HostSetting, bool) {
	if len(m.Settings) == 0 || s.preparesHost[g.Name] {
		return diagnose.HostSetting{}, false
	}
	owner, _ := slicesx.Find(s.members, func(o member) bool { return o.node.ID == s.owner })
	working := slices.DeleteFunc(g.Addrs(), func(a netip.Addr) bool {
		return slices.ContainsFunc(owner.Settings, func(setting diagnose.HostSetting) bool {
			return setting.IsTruncated || blocksAny(setting, a)
		})
	})
	return slicesx.Find(m.Settings, func(setting diagnose.HostSetting) bool { return blocksAny(setting, working...) })
}

// blocksAny reports whether the setting is known to make one of the VIPs unreachable.
func blocksAny(setting diagnose.HostSetting, vips ...netip.Addr) bool {
	return slices.ContainsFunc(vips, func(a netip.Addr) bool { return slices.Contains(setting.Addresses, a.String()) })
}

func describeSetting(m member, setting diagnose.HostSetting) string {
	return fmt.Sprintf("a host setting on %s (finding %s)", m.node.Name, setting.ID)
}

// groupsThatPrepareHost returns the groups whose takeover may change a host's routes or sysctls, through the
// start hooks, routes or rules of any group that moves with them. roots is the result of d.AffinityRoots.
func groupsThatPrepareHost(d *fsm.Document, roots []int) (groups map[string]bool) {
	hasStartHook := func(h fsm.Hooks) bool { return len(h.Active)+len(h.BeforeActive) > 0 }
	prepares := make([]bool, len(roots))
	for i, root := range roots {
		g := &d.Groups[i]
		if hasStartHook(d.Hooks) || hasStartHook(g.Hooks) || len(g.Routes)+len(g.Rules) > 0 {
			prepares[root] = true
		}
	}
	for i, root := range roots {
		if prepares[root] {
			mapsx.Set(&groups, d.Groups[i].Name, true)
		}
	}
	return groups
}
