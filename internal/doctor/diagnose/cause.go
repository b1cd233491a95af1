package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// mismatchTexts holds the message and advice for each link state in which two nodes reject each
// other. %[1]s is the node that differs, and %[2]s is the node that it differs from.
var mismatchTexts = map[nodestatus.LinkState]struct{ what, do string }{
	"other-key": {"%[1]s has another cluster key than %[2]s",
		"copy the key_file of %[2]s to %[1]s, then restart quorate on %[1]s"},
	"other-cluster": {"%[1]s has another `cluster` name than %[2]s",
		"write the `cluster` name of %[2]s on %[1]s, then restart quorate on %[1]s"},
	"other-version": {"%[1]s runs a version that cannot talk with that of %[2]s",
		"install on %[1]s the version of %[2]s"},
	"other-formation": {"%[1]s belongs to another cluster of the same name than %[2]s",
		"find out which of the two clusters serves, and keep that one: docs/troubleshooting.md, other-formation"},
	"bad-certificate": {"%[1]s and %[2]s do not accept each other's certificate",
		"renew the one that has expired; if none has, set the clocks"},
}

// findMismatch looks for peers that this node rejects or is rejected by, a problem that never
// resolves by itself. It returns the finding and the addresses of those peers, which are nil if
// there is no mismatch. If several peers mismatch and none is healthy, this node is assumed to be
// the misconfigured one. In a formed cluster, only unreachable members are considered.
func findMismatch(s nodestatus.Status) (f Finding, addrs []string) {
	state, healthy := nodestatus.LinkState(""), 0
	var names, clusters []string
	for _, l := range s.Links {
		m, member := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return m.Address == l.Address })
		_, refused := mismatchTexts[l.State]
		switch {
		case s.ClusterID != "" && !member:
		case m.Alive || l.State == nodestatus.LinkOK:
			healthy++
		case refused && (state == "" || state == l.State):
			state, addrs = l.State, append(addrs, l.Address)
			names, clusters = append(names, memberLabel(m, l.Address)), append(clusters, l.Cluster)
		}
	}
	if state == "" {
		return f, nil
	}
	differs, from, caveat := strings.Join(names, " and "), "this node", ""
	switch {
	case healthy > 0:
	case len(names) > 1:
		differs, from = from, names[0]
	default: // one peer disagrees with this node, and only a third node could tell which is wrong
		caveat = "; if it is this node's that is wrong, the other way round"
	}
	text := mismatchTexts[state]
	f = newFinding(string(state), Warning, fmt.Sprintf(text.what, differs, from), fmt.Sprintf(text.do, differs, from)+caveat)
	if peerCluster := clusters[0]; peerCluster != "" {
		f.Message += fmt.Sprintf(": here it is %q, and there %q", s.Cluster, peerCluster)
	}
	// The cluster uses certificates issued by the operator.
	if state == "other-key" && !s.CertificateExpiry.IsZero() {
		f.Message = fmt.Sprintf("%s has a certificate of another authority than %s", differs, from)
		f.Advice = "bring the `tls` files of all nodes into line: docs/security.md"
	}
	if !s.Quorum {
		f.Grade = Outage
	}
	return f, addrs
}

func memberLabel(m nodestatus.MemberStatus, address string) string {
	if m.Name == "" {
		return address
	}
	return m.Name + " (" + address + ")"
}

// unformedFinding explains why the node is not part of a cluster yet.
func unformedFinding(s nodestatus.Status) Finding {
	f := s.Formation
	switch {
	case f == nil:
		return newFinding("quorum", Outage, fmt.Sprintf("the cluster is not formed yet (%s)", s.State),
			"start quorate on every node of peers; all of them must be reached once")
	case f.Step == nodestatus.FormationPhase(election.StepJoin):
		return newFinding("joining", Warning, "this node is joining its cluster: "+f.Reason, "wait until quorate members says READY yes")
	}
	return newFinding("quorum", Outage, "this node has no cluster: "+f.Reason, f.Hint)
}

// addressGoneFinding reports that the node address is no longer configured on the host, so the
// other nodes cannot reach this one.
func addressGoneFinding(s nodestatus.Status) Finding {
	f := newFinding("address-gone", Warning, "this node's own address is gone: "+s.NodeAddressMissing,
		"give the address back to its device; if the host has another one for good, write that one as address: in this node's file and restart the daemon")
	if !s.Quorum {
		f.Grade = Outage
	}
	return f
}

// noQuorumFinding reports the loss of quorum. It names the unreachable voters and suggests what to
// check first.
func noQuorumFinding(s nodestatus.Status) Finding {
	var unreachable, stopped []string
	others := 0
	for _, m := range s.Members {
		if m.Instance == s.Instance || !m.Voter {
			continue
		}
		others++
		if m.Alive {
			continue
		}
		unreachable = append(unreachable, m.Name)
		if linkStateTo(s, m.Address) == nodestatus.LinkClosed {
			stopped = append(stopped, m.Name)
		}
	}
	f := newFinding("quorum", Outage, "no quorum: this node is not in touch with a majority, so no VIP can be held or moved from here",
		"start the nodes that are not heard, or mend the network to them; if a majority is lost for good: quorate recover --help")
	if slices.ContainsFunc(s.VIPs, func(v nodestatus.VIPStatus) bool { return v.Unconfirmed }) {
		// A group that is held without a quorum has an Unsafe finding. Give the loss of quorum the
		// same grade, so that the cause sorts before its symptoms.
		f.Grade = Unsafe
	}
	if unreachable == nil {
		return f
	}
	f.Message = fmt.Sprintf("no quorum: %s not heard, so no VIP can be held or moved from here", joinWithVerb(unreachable))
	if f.Grade == Unsafe {
		f.Message = fmt.Sprintf("no quorum: %s not heard, and may answer for what is held here without proof", joinWithVerb(unreachable))
	}
	switch responds := func(l nodestatus.LinkStatus) bool { return l.State != nodestatus.LinkNoReply }; {
	case stopped != nil:
		f.Advice = "start quorate on " + strings.Join(stopped, " and ")
	case len(unreachable) == others && len(s.Links) > 0 && !slices.ContainsFunc(s.Links, responds):
		f.Advice = "this node reaches no other host: look at its own cable, device and network first"
	}
	return f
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
	name, service, lostAdvice := memberLabel(m, m.Address), "quorate", "quorate remove "+m.Name
	if m.Address == s.Witness {
		service, lostAdvice = "quorate-witness", "docs/witness.md, Another witness"
	}
	f := newFinding("node-silent", Warning, "node "+name+" is not heard", fmt.Sprintf("look at its host, at its network and at systemctl status %s there; "+
		"if it is lost for good: %s", service, lostAdvice))
	if m.Voter && FaultTolerance(s.Members) < 1 {
		f.Grade = Broken
	}
	switch link := linkStateTo(s, m.Address); {
	case m.ReplacedBy != "":
		f.Message = "node " + name + " came back with a new data_dir, and the cluster counts on the old one"
		f.Advice = fmt.Sprintf("if the old one is lost: quorate remove %s; the node then joins by itself", m.Name)
	case !m.Voter && m.Version != "": // visible through gossip, but not yet taking part in leases
		f = newFinding("joining", Warning, "node "+name+" is joining", "wait until quorate members says READY yes")
	case m.FailureReason != "":
		f.Message = "quorate does not start on node " + name + ": " + m.FailureReason
		f.Advice = "correct that there; the fence keeps that host silent meanwhile"
	case link == nodestatus.LinkClosed:
		f.Message += ": quorate does not run there"
		f.Advice = fmt.Sprintf("systemctl start %s there; journalctl -u %[1]s says why it ended", service)
	case link == nodestatus.LinkHung:
		f.Message += ": its host answers, and quorate there does not"
		f.Advice = fmt.Sprintf("systemctl restart %s there; journalctl -u %[1]s says what it did last", service)
	case link == nodestatus.LinkNoReply:
		f.Message += ", nor does its host answer"
	}
	return f
}
