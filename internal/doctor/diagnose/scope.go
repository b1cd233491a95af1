package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// A scope holds what the outputs do not show of a finding's subject. The relations below use it to tell
// which findings are about the same fault.
type scope struct {
	peers   []string   // the nodes of a finding that is about several
	paths   []nodePair // the failed paths, unless the subject is a single path
	culprit string     // the node that is at fault, if that is not the subject

	lostGroups []string // the groups that the node cannot take over, for a finding without Groups
	blocked    []string // the VIPs that a host setting makes unreachable

	failing       nodestatus.Code // the kind of failure that makes the node ineligible, unhealthy or unable to vote
	downInterface string          // the interface that makes the node ineligible, if that is known
}

// These functions decide whether the subjects of a cause and an effect are related; see explanation.

func anySubject(_, _ *Finding) bool { return true }

func sameNode(cause, effect *Finding) bool {
	return effect.Node != "" && (cause.Node == effect.Node && cause.To == "" || slices.Contains(cause.scope.peers, effect.Node))
}

// fromNode reports whether the cause is about the effect's node, or about the packets that it sends.
func fromNode(cause, effect *Finding) bool { return cause.Node == effect.Node }

// preventsFence reports whether the cause keeps the fence from working on the effect's node. If the
// effect is only a warning, it is about fence: lifetime, which is a setting and has no cause.
func preventsFence(cause, effect *Finding) bool {
	return effect.Severity != finding.Warning && sameNode(cause, effect)
}

func isProbedPath(cause, _ *Finding) bool { return cause.To != "" }

// breaksNode reports whether the cause is a failure of the effect's node. An effect that is an outage
// stays visible, because it names the VIPs that are down.
func breaksNode(cause, effect *Finding) bool {
	return cause.Severity >= finding.Broken && effect.Severity < finding.Outage && sameNode(cause, effect)
}

// breaksPath is like breaksNode for a failed path to or from the effect's node. If the effect is about
// a path too, both must be between the same nodes.
func breaksPath(cause, effect *Finding) bool {
	isEnd := func(node string) bool { return node == cause.Node || node == cause.To }
	isOnPath := isEnd(effect.Node) && (effect.To == "" || isEnd(effect.To))
	return cause.To != "" && effect.Severity < finding.Outage && isOnPath
}

func isAmongPeers(cause, effect *Finding) bool {
	return cause.To == "" && slices.Contains(effect.scope.peers, cause.Node)
}

// isDiskOfPeer reports whether the cause is a failed disk on one of the effect's peers.
func isDiskOfPeer(cause, effect *Finding) bool {
	return cause.scope.failing == nodestatus.CodeDiskFailed && isAmongPeers(cause, effect)
}

// isStandbyOfGroup reports whether the cause disables a standby of the effect's group. The cause
// must be about one of the effect's peers, and affect that very group.
func isStandbyOfGroup(cause, effect *Finding) bool {
	if !isAmongPeers(cause, effect) || len(effect.Groups) == 0 {
		return false
	}
	return slices.Contains(cause.Groups, effect.Groups[0]) || slices.Contains(cause.scope.lostGroups, effect.Groups[0])
}

// keepsGroupsApart reports whether the cause is a fault of a node that owns some of the effect's groups, and
// affects one of these groups.
func keepsGroupsApart(cause, effect *Finding) bool {
	isSplit := func(group string) bool { return slices.Contains(effect.Groups, group) }
	affectsGroups := slices.ContainsFunc(cause.Groups, isSplit) || slices.ContainsFunc(cause.scope.lostGroups, isSplit)
	return isAmongPeers(cause, effect) && affectsGroups
}

func sameSubject(cause, effect *Finding) bool { return cause.Subject == effect.Subject }

// failedPaths returns the paths that a finding is about. A peer's report of several paths names only
// their start.
func (f *Finding) failedPaths() []nodePair {
	isAboutOwnPaths := f.ID == finding.SinglePath || f.ID == finding.PacketLoss
	if f.scope.paths == nil && (f.To != "" || isAboutOwnPaths) {
		return []nodePair{{f.Node, f.To}}
	}
	return f.scope.paths
}

// isOnAllPaths reports whether the effect is only about paths to or from the cause's node.
func isOnAllPaths(cause, effect *Finding) bool {
	return cause.To == "" && allHave(effect.failedPaths(), cause.Node)
}

// hasSamePaths reports whether the effect is only about pairs of nodes that the cause lists.
func hasSamePaths(cause, effect *Finding) bool {
	isOther := func(p nodePair) bool {
		return !slices.Contains(cause.scope.paths, p) && !slices.Contains(cause.scope.paths, nodePair{p.to, p.from})
	}
	paths := effect.failedPaths()
	return len(paths) > 0 && !slices.ContainsFunc(paths, isOther)
}

// isAtEndOfPath reports whether bad paths explain why a node loses packets or contact. That node
// must be at one end of a path that the cause lists. A node that cannot vote because of its disk is
// not explained by any path.
func isAtEndOfPath(cause, effect *Finding) bool {
	if effect.ID == finding.NodeUnable && effect.scope.culprit == "" {
		return false
	}
	if effect.To != "" {
		return hasSamePaths(cause, effect)
	}
	isAffected := func(node string) bool { return node == effect.Node || allHave(effect.scope.paths, node) }
	return slices.ContainsFunc(cause.scope.paths, func(p nodePair) bool { return isAffected(p.from) || isAffected(p.to) })
}

// blocksNode reports whether the cause keeps packets from the effect's node.
func blocksNode(cause, effect *Finding) bool {
	return cause.scope.culprit != "" && cause.scope.culprit == cmp.Or(effect.To, effect.Node)
}

// blocksPaths reports whether the cause keeps packets from a node that all of the effect's paths have.
func blocksPaths(cause, effect *Finding) bool {
	return cause.scope.culprit != "" && allHave(effect.failedPaths(), cause.scope.culprit)
}

// concernsPeer reports whether the effect is about one of the cause's peers, or only about paths to it.
func concernsPeer(cause, effect *Finding) bool {
	return slices.ContainsFunc(cause.scope.peers, func(peer string) bool {
		return effect.Node == peer || allHave(effect.failedPaths(), peer)
	})
}

// losesLink reports whether the effect is that the cause's node lacks a LAN or a tracked interface. A health
// check that fails on that node is another fault.
func losesLink(cause, effect *Finding) bool {
	return fromNode(cause, effect) &&
		(effect.scope.failing == nodestatus.CodeInterfaceDown || effect.scope.failing == codeLacksLAN)
}

// lacksOwnAddress reports whether the effect says that an interface of the cause's node lacks an address.
func lacksOwnAddress(cause, effect *Finding) bool {
	return fromNode(cause, effect) && effect.scope.failing == nodestatus.IneligibleCode(election.UnfitNoAdvertSource)
}

// dependsOnInterface reports whether the effect is about the cause's node, and about no other interface.
func dependsOnInterface(cause, effect *Finding) bool {
	return fromNode(cause, effect) && (effect.scope.downInterface == "" || isOrIsVLANOf(effect.scope.downInterface, cause.Interface))
}

// isOrIsVLANOf reports whether name is parent, or the usual name of a VLAN interface on it.
func isOrIsVLANOf(name, parent string) bool {
	return name == parent || strings.HasPrefix(name, parent+".")
}
