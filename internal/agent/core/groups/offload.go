package groups

import (
	"slices"

	"github.com/quorate/quorate/internal/agent/core"
)

// relayRequirements completes a message that says that another node cannot relay connections. That
// node's renewals do not say which requirement it lacks.
const relayRequirements = "which requires Linux 5.10, fence: bpf and a NIC without large receive offload; " +
	"run `quorate doctor`"

// setCoalescingNICs records which of the host's coalescing NICs carry a group with
// keep_connections. While there are any, this node tells its peers that it cannot relay, so that
// they reset connections that would otherwise stall. byLink is core.ReconcileResult.CoalescingNICs.
func (gs *Groups) setCoalescingNICs(byLink map[string][]string) {
	nics := gs.nicsOfKeepingGroups(byLink)
	if slices.Equal(nics, gs.shared.CoalescingNICs) {
		return
	}
	gs.shared.CoalescingNICs = nics
	if len(nics) == 0 {
		gs.shared.Log(core.Info, "large receive offload no longer prevents relaying connections")
		return
	}
	for _, nic := range nics {
		gs.shared.Log(core.Warn, "large receive offload prevents relaying connections, so they are reset when a group "+
			"with keep_connections moves to this node. Run `ethtool -K "+nic+" lro off`", "link", nic)
	}
}

// nicsOfKeepingGroups returns, sorted, the NICs that byLink lists for the interfaces of the groups
// with keep_connections.
func (gs *Groups) nicsOfKeepingGroups(byLink map[string][]string) []string {
	if len(byLink) == 0 {
		return nil
	}
	var nics []string
	for _, g := range gs.table.all() {
		if g.def.KeepFor <= 0 || g.lifecycle.deleted {
			continue
		}
		for _, addr := range g.resolved.addrs {
			nics = append(nics, byLink[addr.Link]...)
		}
	}
	slices.Sort(nics)
	return slices.Compact(nics)
}
