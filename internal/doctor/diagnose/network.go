package diagnose

import (
	"fmt"
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file attributes failed paths between nodes to the host that they have in common.

// A nodePair is the path from one node to another.
type nodePair struct{ from, to string }

func (p nodePair) has(node string) bool { return p.from == node || p.to == node }

// allHave reports whether there are paths, and each begins or ends at the node.
func allHave(paths []nodePair, node string) bool {
	return len(paths) > 0 && !slices.ContainsFunc(paths, func(p nodePair) bool { return !p.has(node) })
}

// commonNode returns the node that all paths have, or "". It prefers the receiver, because most firewalls
// filter only what arrives.
func commonNode(paths []nodePair) string {
	node, _ := slicesx.Find([]string{paths[0].to, paths[0].from}, func(n string) bool { return allHave(paths, n) })
	return node
}

// findMember returns the status of the named member, or the zero value if there is none.
func findMember(s nodestatus.Status, name string) nodestatus.MemberStatus {
	m, _ := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return m.Name == name })
	return m
}

// unreachableMembers returns the names of the members from which this node does not receive.
func unreachableMembers(s nodestatus.Status) (names []string) {
	for _, m := range s.Members {
		if !m.Alive {
			names = append(names, m.Name)
		}
	}
	return names
}

// nodeInterfaceFindings reports that the interface with this node's address is down or has no carrier.
func nodeInterfaceFindings(s nodestatus.Status) []Finding {
	link := s.NodeInterface
	if link == nil || link.Carrier {
		return nil
	}
	where := link.Name + " on " + s.Node
	f := newFinding(finding.Device, quorumFaultSeverity(s), "interface "+where+" has no carrier",
		"check the cable and the switch port of "+link.Name).withCode(codeNodeInterfaceDown)
	if !link.Up {
		f.Message = "interface " + where + " is down"
		f.Advice = "bring it up, for example with `ip link set " + link.Name + " up`"
	}
	f.Subject = nodestatus.Subject{Node: s.Node, Interface: link.Name}
	if !s.Quorum {
		// A peer with a second address would still be reachable, so its absence is another fault.
		f.scope.peers = slices.DeleteFunc(unreachableMembers(s), func(name string) bool {
			return len(findMember(s, name).Paths) > 0
		})
	}
	return []Finding{f}
}

// tcpFindings reports the working voters that cannot connect to each other.
func tcpFindings(s nodestatus.Status) []Finding {
	paths := tcpBlockedPaths(s.Members)
	if len(paths) == 0 {
		return nil
	}
	list := humanize.JoinTruncated(slicesx.Map(paths, func(p nodePair) string { return p.from + " → " + p.to }))
	f := newFinding(finding.TCP, voterLossSeverity(s), "voters cannot connect over TCP: "+list,
		suspectFirewall("TCP on the node port between all nodes in both directions, including new connections"))
	f.scope.paths = paths
	isCut := func(p nodePair) bool { return AreCut(findMember(s, p.from), findMember(s, p.to)) }
	if m := findMember(s, commonNode(paths)); m.Name != "" && !slices.ContainsFunc(paths, isCut) {
		f.scope.culprit = m.Name
		f.Message = fmt.Sprintf("TCP connections with %s fail, although UDP passes: %s",
			memberLabel(m, m.Address), list)
		f.Advice = openPortAdvice("TCP", m)
	}
	return []Finding{f.quoting(ConnectionErrors(s, peersOn(paths, s.Node)...))}
}

// tcpBlockedPaths lists the paths between working voters on which no TCP connection can be opened.
func tcpBlockedPaths(members []nodestatus.MemberStatus) (paths []nodePair) {
	usable := map[string]bool{}
	for _, m := range members {
		// A voter that is unable to vote has a more specific finding. The failed connections to one that has
		// just started are from before its start.
		usable[m.Name] = m.Voter && m.Alive && m.UnableReason == "" && !m.Starting
	}
	for _, m := range members {
		for _, to := range slices.Sorted(slices.Values(m.UnreachableVoters)) {
			if usable[m.Name] && usable[to] {
				paths = append(paths, nodePair{m.Name, to})
			}
		}
	}
	return paths
}

// cutVoterFindings reports the pairs of working voters that are cut from each other, although this node
// receives from both. FaultTolerance counts such a cut at once, so the status must not wait until one of
// the two has reported it.
func cutVoterFindings(s nodestatus.Status) []Finding {
	working := slices.DeleteFunc(s.AllVoters(), func(m nodestatus.MemberStatus) bool {
		return !IsWorkingVoter(m) || m.Starting // isMakingContact covers the latter
	})
	var paths []nodePair
	for i, a := range working {
		for _, b := range working[i+1:] {
			if AreCut(a, b) {
				paths = append(paths, nodePair{a.Name, b.Name})
			}
		}
	}
	if len(paths) == 0 {
		return nil
	}
	pairs := slicesx.Map(paths, func(p nodePair) string { return p.from + " and " + p.to })
	f := newFinding(finding.UDP, voterLossSeverity(s),
		"UDP does not pass in both directions between "+humanize.JoinTruncated(pairs),
		"check the routes between those nodes, and that their firewalls allow TCP and UDP on the node port")
	f.scope.paths = paths
	return []Finding{f.quoting(ConnectionErrors(s, peersOn(paths, s.Node)...))}
}

// isMakingContact reports whether m has just started or joined, and has not reached all voters yet.
// The missing contacts are then no fault.
func isMakingContact(m nodestatus.MemberStatus) bool {
	lacksContact := m.Indirect || m.UnableCode == nodestatus.CodeNoMajority ||
		m.Alive && len(m.CutVoters)+len(m.UnreachableVoters) > 0
	return m.Starting && lacksContact
}

// blockedPortTexts returns the message and the advice for a member whose datagrams arrive here, but that
// exchanges none with a majority.
func blockedPortTexts(s nodestatus.Status, m nodestatus.MemberStatus) (message, advice string) {
	protocols, verb := "UDP", "does"
	if state := linkStateTo(s, m.Address); state == nodestatus.LinkNoReply || state == nodestatus.LinkClosed {
		protocols, verb = "TCP and UDP", "do"
	}
	message = fmt.Sprintf("%s %s not reach %s: it can send to the voters, but does not receive from them",
		protocols, verb, memberLabel(m, m.Address))
	return message, openPortAdvice(protocols, m) + ". Also check that the node address of " + m.Name + " is on the right interface"
}
