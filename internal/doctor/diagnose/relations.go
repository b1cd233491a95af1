package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// These functions decide whether the subjects of a cause and an effect are related; see explanation.

func anySubject(_, _ *Finding) bool { return true }

func sameNode(cause, effect *Finding) bool {
	return effect.Node != "" && (cause.Node == effect.Node && cause.To == "" || slices.Contains(cause.peers, effect.Node))
}

// fromNode reports whether the cause is about the effect's node, or about the packets that it sends.
func fromNode(cause, effect *Finding) bool { return cause.Node == effect.Node }

// preventsFence excludes the warning about fence: lifetime, which is a setting and not a failure.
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

// isStandby reports whether the cause is about a node that could otherwise take over. The note that a
// VRRP router outside the cluster will do so stays visible.
func isStandby(cause, effect *Finding) bool {
	return effect.Severity > finding.Note && isAmongPeers(cause, effect)
}

func isAmongPeers(cause, effect *Finding) bool {
	return cause.To == "" && slices.Contains(effect.peers, cause.Node)
}

// isStandbyOfGroup is like isStandby for a cause that affects only some groups.
func isStandbyOfGroup(cause, effect *Finding) bool {
	if !isStandby(cause, effect) || len(effect.Groups) == 0 {
		return false
	}
	return slices.Contains(cause.Groups, effect.Groups[0]) || slices.Contains(cause.lostGroups, effect.Groups[0])
}

func sameSubject(cause, effect *Finding) bool { return cause.Subject == effect.Subject }

// failedPaths returns the paths that a finding is about. A peer's report of several paths names only
// their start.
func (f *Finding) failedPaths() []nodePair {
	isAboutOwnPaths := f.ID == finding.SinglePath || f.ID == finding.PacketLoss
	if f.paths == nil && (f.To != "" || isAboutOwnPaths) {
		return []nodePair{{f.Node, f.To}}
	}
	return f.paths
}

// isOnAllPaths reports whether the effect is only about paths to or from the cause's node.
func isOnAllPaths(cause, effect *Finding) bool {
	return cause.To == "" && allHave(effect.failedPaths(), cause.Node)
}

// hasSamePaths reports whether the effect is only about pairs of nodes that the cause lists as cut.
func hasSamePaths(cause, effect *Finding) bool {
	isOther := func(p nodePair) bool {
		return !slices.Contains(cause.paths, p) && !slices.Contains(cause.paths, nodePair{p.to, p.from})
	}
	paths := effect.failedPaths()
	return len(paths) > 0 && !slices.ContainsFunc(paths, isOther)
}

// blocksNode reports whether the cause keeps packets from the effect's node.
func blocksNode(cause, effect *Finding) bool {
	return cause.culprit != "" && cause.culprit == cmp.Or(effect.To, effect.Node)
}

// blocksPaths reports whether the cause keeps packets from a node that all of the effect's paths have.
func blocksPaths(cause, effect *Finding) bool {
	return cause.culprit != "" && allHave(effect.failedPaths(), cause.culprit)
}

// concernsPeer reports whether the effect is about one of the cause's peers, or only about paths to it.
func concernsPeer(cause, effect *Finding) bool {
	return slices.ContainsFunc(cause.peers, func(peer string) bool {
		return effect.Node == peer || allHave(effect.failedPaths(), peer)
	})
}

// losesLink reports whether the effect is that the cause's node lacks a LAN or a tracked interface. A health
// check that fails on that node is another fault.
func losesLink(cause, effect *Finding) bool {
	return fromNode(cause, effect) &&
		(effect.failing == nodestatus.CodeInterfaceDown || effect.failing == codeLacksLAN)
}

// dependsOnInterface reports whether the effect is about the cause's node, and about no other interface.
func dependsOnInterface(cause, effect *Finding) bool {
	return fromNode(cause, effect) && (effect.downInterface == "" || isOrIsVLANOf(effect.downInterface, cause.Interface))
}

// isOrIsVLANOf reports whether name is parent, or the usual name of a VLAN interface on it.
func isOrIsVLANOf(name, parent string) bool {
	return name == parent || strings.HasPrefix(name, parent+".")
}
