package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// mismatchTexts holds the message and advice for each link state in which two nodes reject each
// other. The state is also the ID of the finding. {node} is the node that differs, and {other} is
// the node that it differs from.
var mismatchTexts = map[finding.ID]struct{ message, advice string }{
	finding.OtherKey: {"{node} has a different cluster key than {other}",
		"copy the key_file of {other} to {node}, then restart quorate on {node}"},
	finding.OtherCluster: {"{node} has a different `cluster` name than {other}",
		"set `cluster` on {node} to the name that {other} uses, then restart quorate on {node}"},
	finding.OtherVersion: {"{node} runs a version that is incompatible with that of {other}",
		"upgrade the older of the two: docs/upgrade.md"},
	finding.OtherFormation: {"{node} and {other} belong to different clusters with the same name",
		"wait until one cluster steps down, then run `quorate status` on its nodes"},
	finding.BadCertificate: {"{node} and {other} reject each other's certificate",
		"renew the expired certificate; if none has expired, check the clocks"},
}

// findMismatch reports peers that this node rejects or is rejected by, for example because of
// another key. Such a problem never resolves by itself. In a formed cluster, only unreachable
// members are considered.
//
// The finding must say which side is wrong. It blames the peers, unless this node gets along with
// none of them, and either is new or disagrees with several.
func findMismatch(s nodestatus.Status) (f Finding, found bool) {
	var id finding.ID
	isNew := s.ClusterID == "" && !AwaitsQuorum(s)
	healthy := 0
	var members, names []string
	var links []nodestatus.LinkStatus
	for _, l := range s.Links {
		m, member := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return m.Address == l.Address })
		linkID := finding.ID(l.State)
		_, refused := mismatchTexts[linkID]
		switch {
		case s.ClusterID != "" && !member:
		case isNew && l.Address == s.Witness && l.State == nodestatus.LinkOK: // proves nothing about the key
		case m.Alive || l.State == nodestatus.LinkOK:
			healthy++
		case refused && (id == "" || id == linkID):
			id = linkID
			members = append(members, m.Name)
			names = append(names, memberLabel(m, l.Address))
			links = append(links, l)
		}
	}
	if id == "" {
		return f, false
	}
	differs := strings.Join(names, " and ")
	from := "this node"
	caveat := ""
	if healthy == 0 && (len(names) > 1 || isNew) {
		differs, from = from, names[0]
	}
	if healthy == 0 && len(names) == 1 { // only a third node could tell which is wrong
		caveat = "; if " + from + " is the misconfigured one, do the reverse"
	}
	text := mismatchTexts[id]
	if strings.Contains(text.advice, "{node}") { // other advice has no direction to reverse
		text.advice += caveat
	}
	nodes := strings.NewReplacer("{node}", differs, "{other}", from)
	f = newFinding(id, quorumFaultSeverity(s), nodes.Replace(text.message), nodes.Replace(text.advice))
	if peerCluster := links[0].Cluster; peerCluster != "" {
		f.Message += fmt.Sprintf(": this node uses %q, and the peer %q", s.Cluster, peerCluster)
	}
	if id == finding.BadCertificate || id == finding.OtherVersion { // the other errors only repeat the message
		f = f.quoting(links[0].Detail)
	}
	// The cluster uses certificates issued by the operator.
	if id == finding.OtherKey && !s.CertificateExpiry.IsZero() {
		f.Message = fmt.Sprintf("%s has a certificate from a different CA than %s", differs, from)
		f.Advice = "use the same CA in the `tls` settings of all nodes: docs/security.md"
	}
	f.scope.peers = members
	return f, true
}

func memberLabel(m nodestatus.MemberStatus, address string) string {
	if m.Name == "" {
		return address
	}
	return m.Name + " (" + address + ")"
}

// AwaitsQuorum reports whether the node belongs to a cluster, but cannot apply its log because it has
// had no quorum since it started.
func AwaitsQuorum(s nodestatus.Status) bool {
	return s.ClusterID == "" && (len(s.MovedVoters) > 0 || s.Formation != nil && s.Formation.AwaitingQuorum)
}

// unformedFinding explains why the node is not part of a cluster yet.
func unformedFinding(s nodestatus.Status) Finding {
	f := s.Formation
	switch {
	case f == nil:
		return newFinding(finding.Quorum, finding.Outage, fmt.Sprintf("the cluster is not formed yet (%s)", s.State),
			"start quorate on every node in `peers`; each must be reachable once to form the cluster").withCode(codeNotFormed)
	case f.AwaitingQuorum:
		awaiting := awaitingQuorumFinding(s).withCode(CodeNoQuorum)
		awaiting.summary = "no quorum since startup"
		return awaiting
	case f.Step == nodestatus.FormationPhase(election.StepJoin):
		return newFinding(finding.Joining, finding.Warning, "this node is joining its cluster: "+f.Reason,
			"wait until `quorate members` shows READY yes")
	}
	advice := f.Hint
	if unreachable := unreachableLinks(s); len(unreachable) > 0 &&
		f.Step == nodestatus.FormationPhase(election.StepWait) {
		advice = firewallAdvice(unreachable...) + humanize.Prefixed("; ", advice)
	}
	message := "this node has not joined a cluster yet: " + f.Reason
	return newFinding(finding.Quorum, finding.Outage, message, advice).withCode(codeNotFormed)
}

const addressGoneAdvice = "check the DHCP server, or add the address back to its interface; if the host's address " +
	"has changed permanently, update `address` and `peers` as described in docs/nodes.md#change-the-ip-address-of-a-node"

// addressGoneFinding reports that the node address is no longer configured on the host, so the
// other nodes cannot reach this one.
func addressGoneFinding(s nodestatus.Status) Finding {
	return newFinding(finding.AddressGone, quorumFaultSeverity(s),
		"this node's address is no longer configured on the host: "+s.NodeAddressMissing, addressGoneAdvice).about(s.Node)
}

// AwaitedAddressFinding returns the finding for a daemon that waits for its address before it starts.
func AwaitedAddressFinding(message string) Finding {
	return newFinding(finding.AddressGone, finding.Outage, message, addressGoneAdvice)
}

// noQuorumFinding reports the loss of quorum. It names the unreachable voters and suggests what to
// check first.
func noQuorumFinding(s nodestatus.Status) Finding {
	var unreachable, stopped, addresses []string
	var udpBlocked []nodestatus.MemberStatus
	others := 0
	for _, m := range s.Members {
		if m.Instance == s.Instance || !m.Voter || isPreviousWitness(s, m) {
			continue
		}
		others++
		if m.Alive {
			continue
		}
		unreachable = append(unreachable, m.Name)
		addresses = append(addresses, m.Address)
		if linkStateTo(s, m.Address) == nodestatus.LinkClosed {
			stopped = append(stopped, m.Name)
		}
		if m.UDPBlocked {
			udpBlocked = append(udpBlocked, m)
		}
	}
	severity := finding.Outage
	if slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.Unconfirmed }) {
		// A group that is held without a quorum has an Unsafe finding. Use the same severity, so that the
		// loss of the quorum is listed before that finding.
		severity = finding.Unsafe
	}
	f := newFinding(finding.Quorum, severity,
		"no quorum: this node cannot reach a majority of voters, so it cannot hold or move VIPs",
		"start the unreachable nodes, or fix the network to them"+recoverHint(s)).withCode(CodeNoQuorum)
	if unreachable == nil {
		return f
	}
	f.Message = fmt.Sprintf("no quorum: %s unreachable, so this node cannot hold or move VIPs",
		joinWithVerb(unreachable))
	if f.Severity == finding.Unsafe {
		f.Message = fmt.Sprintf("no quorum: %s unreachable, and may hold the same VIPs that this node holds without quorum",
			joinWithVerb(unreachable))
	}
	f.summary = f.Message
	switch responds := func(l nodestatus.LinkStatus) bool { return l.State != nodestatus.LinkNoReply }; {
	case udpBlocked != nil:
		f.Message += "; " + udpBlockedMessage(s, udpBlocked...)
		f.Advice = udpBlockedAdvice(s, udpBlocked...)
		f.scope.peers = membersWithLink(s, nodestatus.LinkOK)
	case stopped != nil:
		f.Advice = "start quorate on " + strings.Join(stopped, " and ") + "; if it is running, " +
			firewallAdvice(addresses...)
	case len(unreachable) == others && len(s.Links) > 0 && !slices.ContainsFunc(s.Links, responds):
		f = asCutOff(s, f, addresses)
	default:
		f.Advice = "start the unreachable nodes, and " + firewallAdvice(addresses...) + recoverHint(s)
	}
	return f.quoting(ConnectionErrors(s, unreachable...))
}

// asCutOff rewrites the finding f, about the loss of quorum, for a node to which no host responds
// at all. The fault is then more likely on this node than on all others. addresses are those of the
// other voters.
func asCutOff(s nodestatus.Status, f Finding, addresses []string) Finding {
	suspects := "its own cable, interface and network"
	if link := s.NodeInterface; link != nil && link.Carrier && isAlone(s) {
		f.Message += "; no host responds although " + link.Name + " has carrier, so " + s.Node + " is probably cut off"
		suspects = "the VLAN and the switch port of " + link.Name
	}
	f.Advice = "this node cannot reach any other host: check " + suspects + ", and " + firewallAdvice(addresses...) +
		"; if the other hosts are off, start them"
	f.scope.peers = membersWithLink(s, nodestatus.LinkNoReply)
	return f
}

// membersWithLink returns the names of the members to which the last connection had the given outcome.
func membersWithLink(s nodestatus.Status, state nodestatus.LinkState) (names []string) {
	for _, m := range s.Members {
		if linkStateTo(s, m.Address) == state {
			names = append(names, m.Name)
		}
	}
	return names
}

func joinWithVerb(names []string) string {
	if len(names) == 1 {
		return names[0] + " is"
	}
	return strings.Join(names, " and ") + " are"
}

// linkStateTo returns the state of the link to address, or "" if the status lists no such link.
func linkStateTo(s nodestatus.Status, address string) nodestatus.LinkState {
	for _, l := range s.Links {
		if l.Address == address {
			return l.State
		}
	}
	return ""
}

// unreachableFinding reports an unreachable member, with the cause if it is known. It recommends
// removing the member only if the member cannot come back.
func unreachableFinding(s nodestatus.Status, m nodestatus.MemberStatus) Finding {
	name := memberLabel(m, m.Address)
	service := initsys.Daemon
	lostAdvice := "quorate remove " + m.Name
	if m.Address == s.Witness {
		service = initsys.Witness
		lostAdvice = "see docs/witness.md to replace it"
	}
	advice := fmt.Sprintf("check its host and %s on it, and %s; if it is permanently lost: %s",
		service.Status(), firewallAdvice(m.Address), lostAdvice)
	f := newFinding(finding.NodeSilent, memberLossSeverity(s, m), "node "+name+" is unreachable", advice).about(m.Name)
	switch link := linkStateTo(s, m.Address); {
	case m.ReplacedBy != "":
		f.Message = "node " + name + " came back with a new data_dir, but the cluster expects the old one"
		f.Advice = fmt.Sprintf("if the old data_dir is lost, run `quorate remove %s`; the node then rejoins automatically",
			m.Name)
		return f
	case m.UDPBlocked && !m.Indirect:
		f.Message += ": " + udpBlockedMessage(s, m)
		f.Advice = udpBlockedAdvice(s, m)
	case !m.Voter && (m.Version != "" || m.Starting) && !mayLeave(m):
		// The node is new or visible through gossip, but does not take part in leases yet.
		return newFinding(finding.Joining, f.Severity, "node "+name+" is joining",
			"wait until `quorate members` shows READY yes").about(m.Name)
	case m.Indirect:
		f.Subject = nodestatus.Subject{Node: s.Node, To: m.Name}
		f.Message += " from " + s.Node + ", although a majority of voters reaches it"
		f.Advice = "check the network between the two nodes, and " + firewallAdvice(m.Address)
		if m.UDPBlocked {
			f.Message += "; " + udpBlockedMessage(s, m)
			f.Advice = udpBlockedAdvice(s, m)
		}
	case m.FailureReason != "":
		f.Message = "quorate fails to start on node " + name + ": " + m.FailureReason
		f.Advice = "fix that error on the node; the fence blocks its VIPs in the meantime"
		return f
	case fsm.VotePriority(m.VotePriority) == fsm.VoteNone:
		f.Message += ": it has left, but is still a member"
		f.Advice = fmt.Sprintf("run `quorate remove %s`, unless the node is going to return", m.Name)
		return f
	case link == nodestatus.LinkClosed:
		f.Message += ": quorate is not running on it"
		f.Advice = fmt.Sprintf("%s on it (%s shows why it exited); if it is running, %s",
			service.Enable(), service.Log(), firewallAdvice(m.Address))
	case link == nodestatus.LinkHung:
		f.Message += ": its host responds, but quorate does not"
		f.Advice = fmt.Sprintf("%s on it; %s shows its last activity", service.Restart(), service.Log())
	case link == nodestatus.LinkNoReply:
		f.Message += ": its host does not respond"
		f.Advice = fmt.Sprintf("check that its host is powered on, then its cable, VLAN and routes, and %s; "+
			"if it is permanently lost: %s",
			firewallAdvice(m.Address), lostAdvice)
	}
	return f.quoting(ConnectionErrors(s, m.Name))
}
