// Package diagnose is the one judge of a cluster. It gets facts: the status of a node, and what a survey has measured. It returns findings
// for people: what is wrong, how bad that is, and what to do. Whoever shows how a cluster is asks here, so that all say the same.
package diagnose

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/util/humanize"
)

// NoSingleOwner is the warning for a node without a cluster.
const NoSingleOwner = "election: vrrp cannot promise a single owner: routers that do not hear each other all answer, " +
	"and nothing stops a hung one; election: raft does"

// A Grade says how bad something is. The greatest value is the worst.
type Grade uint8

const (
	_       Grade = iota
	Healthy       // all groups are served, each by one node only
	Note          // the same is true, and nobody has to do anything; only quorate doctor shows it
	Warning       // the same is true, but somebody should look
	Broken        // the same is true, and the next failover would not go well
	Outage        // some clients are not served
	Unsafe        // two hosts may answer
)

// grades has the words for the present, as `quorate status` says them, and those for the next failover, as the doctor does.
var gradeTable = [...]struct {
	now  string
	next doctor.Severity
}{{"grade(0)", 0}, {"ok", doctor.OK}, {"ok", doctor.Note}, {"warning", doctor.Warning}, {"warning", doctor.Broken}, {"outage", doctor.Broken}, {"unsafe", doctor.Broken}}

// String returns the grade as it appears in texts and JSON.
func (g Grade) String() string { return gradeTable[g].now }

// MarshalText returns the same word for JSON.
func (g Grade) MarshalText() ([]byte, error) { return []byte(g.String()), nil }

// A Finding is one thing that a person should look at. The meaning of an ID never changes.
type Finding struct {
	ID      string `json:"id"`              // a fixed name; docs/troubleshooting.md has a line for each
	Grade   Grade  `json:"grade"`           // warning, outage or unsafe
	Group   string `json:"group,omitempty"` // absent if it is not about one group
	Message string `json:"what"`            // what was found, for people
	Advice  string `json:"do,omitempty"`    // what to do about it
	Page    string `json:"page,omitempty"`  // the page of the manual that helps
	loc     location
	groups  []string // all that it is about
	// formerID is the id under which an earlier release of doctor reported the same condition. The
	// doctor's JSON lists the finding under both ids, so that scripts for either release work.
	formerID string
}

// A place says where something was found: on a node, on its way to another one, or on a device.
type location struct{ node, to, device string }

func newFinding(id string, g Grade, msg, advice string) Finding {
	return Finding{ID: id, Grade: g, Message: msg, Advice: advice, Page: catalog[id].page}
}

type findingList []Finding

func (f *findingList) add(id string, g Grade, advice, format string, args ...any) {
	*f = append(*f, newFinding(id, g, fmt.Sprintf(format, args...), advice))
}

// addRenamed adds a finding that an earlier release of doctor reported under formerID.
func (f *findingList) addRenamed(formerID, id string, g Grade, advice, format string, args ...any) {
	f.add(id, g, advice, format, args...)
	(*f)[len(*f)-1].formerID = formerID
}

// Worst returns the worst grade of all findings, for the present: what only the next failover would show is a warning.
func WorstGrade(all []Finding) Grade {
	g := Healthy
	for _, f := range all {
		g = max(g, f.Grade)
	}
	if g == Broken {
		return Warning
	}
	return g
}

// Findings returns what a person should look at, the worst first.
func Findings(s core.Status) []Finding {
	return slices.DeleteFunc(findingsWithNotes(s), func(f Finding) bool { return f.Grade < Warning })
}

// judged returns the same with notes.
func findingsWithNotes(s core.Status) []Finding {
	var out findingList
	add := out.add
	if (s.State == core.NodeSuperseded || s.State == core.NodeRemoved) && s.Formation != nil { // all other problems follow from this one
		return []Finding{newFinding(string(s.State), Warning, s.Formation.Reason, s.Formation.Hint)}
	}
	if s.Election != core.ElectionVRRP && s.State != core.NodeRemoved {
		f, explained := findMismatch(s)
		if explained != nil {
			out = append(out, f)
		}
		if s.NodeAddressMissing != "" {
			out = append(out, addressGoneFinding(s))
		}
		switch {
		case len(out) > 0: // which explains the rest
		case s.ClusterID == "":
			out = append(out, unformedFinding(s))
		case !s.Quorum:
			out = append(out, noQuorumFinding(s))
		}
		out = append(out, hostFindings(s, explained)...)
		if s.ClusterID != "" && s.Quorum {
			out = append(out, clusterFindings(s)...)
		}
	}
	if s.State == core.NodeStopping || s.State == core.FormationPhase(election.StepRefused) && s.Formation == nil {
		add("daemon", Warning, "journalctl -u quorate says why", "this node is %s", s.State)
	}
	for _, p := range PrimaryProblems(s) {
		if s.Formation == nil || !strings.Contains(p, s.Formation.Reason) { // otherwise the problem is already named
			add("problem", Warning, "", "%s", p)
		}
	}
	if s.ClusterID != "" && !s.Ready {
		add("not-ready", Warning, dontStopAdvice, "this node does not confirm leases yet")
	}
	for _, k := range s.Settings {
		out = append(out, settingFinding(s, k))
	}
	out = append(out, allGroupFindings(s)...)
	if worst := WorstGrade(out); s.Starting && worst > Note && worst != Unsafe {
		return []Finding{newFinding("starting", Warning, "this node has just started, and finds out who and what is there", "wait two seconds and look again")}
	}
	slices.SortStableFunc(out, func(a, b Finding) int { return cmp.Compare(b.Grade, a.Grade) })
	return out
}

// stopNone is the advice while a vote does not count.
const dontStopAdvice = "do not stop another node now; wait until quorate members says READY yes"

// unanswering says that clients get no answer from this host because of its own settings.
func settingFinding(s core.Status, setting core.SettingStatus) Finding {
	for _, v := range s.VIPs {
		if v.State == core.GroupActive && slices.ContainsFunc(v.Addresses, func(a string) bool { return slices.Contains(setting.Addresses, strings.Split(a, "/")[0]) }) {
			return newFinding(setting.ID, Outage, v.Name+": clients get no answer: "+setting.Description, setting.Hint)
		}
	}
	if len(setting.Addresses) == 0 {
		return newFinding(setting.ID, Broken, setting.Description, setting.Hint)
	}
	return newFinding(setting.ID, Broken, "if this node takes over, clients get no answer: "+setting.Description, setting.Hint)
}

// starts reports whether this node has just started. It hears enough others, has not heard everybody yet, and its voter still waits.
func isStarting(s core.Status) bool { return s.State == core.NodeRunning && s.Quorum && !s.Ready }

// clusterFindings returns the findings about a cluster with a majority as a whole.
func clusterFindings(s core.Status) (out findingList) {
	if s.Leader == "" && !isStarting(s) {
		out.add("quorum", Broken, "wait two seconds and look again; journalctl -u quorate says who stands for it",
			"no leader: owners keep their VIPs, and nothing can be moved")
	}
	for _, m := range s.Members {
		if first := s.Members[0].Version; m.Version != first && m.Version != "" && first != "" {
			out.add("versions", Warning, "install the same version on every node: docs/operations.md, Upgrade", "the nodes run %s", DescribeVersions(s))
			break
		}
	}
	out = append(out, voterFindings(s)...)
	if s.Fence == core.FenceLifetime {
		out.add("fence", Warning, "write fence: bpf where the kernel has BPF",
			"fence: lifetime is the weaker fence: a freeze at the wrong moment can let two nodes answer")
	}
	return out
}

// Versions names the versions that the nodes run. If there are several, it also names the nodes of each.
func DescribeVersions(st core.Status) string {
	var all []string
	nodes := map[string][]string{}
	for _, m := range st.Members {
		v := cmp.Or(m.Version, "not heard")
		if nodes[v] == nil {
			all = append(all, v)
		}
		nodes[v] = append(nodes[v], m.Name)
	}
	if len(all) == 1 {
		return "version " + all[0]
	}
	for i, v := range all {
		all[i] = v + " (" + humanize.Join(nodes[v]) + ")"
	}
	return "versions " + humanize.Join(all)
}

// Outranked reports whether a router outside the cluster keeps the group from being held.
func IsOutranked(v core.VIPStatus) bool {
	return v.Problem != "" && v.VRRP != nil &&
		slices.ContainsFunc(v.VRRP.Routers, func(r core.RouterStatus) bool { return r.Outranked != nil && !r.Alarm })
}

// contested reports whether this node answers for the group although a router outside has the better claim.
func isContested(v core.VIPStatus) bool {
	return v.VRRP != nil && slices.ContainsFunc(v.VRRP.Routers, func(r core.RouterStatus) bool { return r.Alarm })
}

// claimFresh is how long a claim of another host counts as present, in milliseconds.
const maxClaimAgeMS = 60_000

// noOwnerYet is said of a group that never had an owner.
const noOwnerYet = "no node owns it yet"

// groupFindings returns what is wrong with one group, without its name. Problem is one sentence of the node that answered. A finding that says
// the same takes it away, and what is left of it comes after them.
func groupFindings(s core.Status, v core.VIPStatus) []Finding {
	explainAdvice := "quorate explain " + v.Name
	problem := newFinding("group", Warning, "", explainAdvice)
	var out findingList
	switch {
	case s.Election == core.ElectionVRRP: // this node does not know who else answers
		problem.Advice = "quorate vrrp"
		if v.State == core.GroupFault {
			problem.Grade = Outage
		}
	case v.Unconfirmed:
		problem = newFinding("without-proof", Unsafe, "", "mend the network to the other nodes; on_quorum_loss: hold asked for this")
		problem.formerID = "group"
	case IsOutranked(v): // this is why no node answers
		problem = newFinding("outranked", Warning, "", "quorate vrrp")
		problem.formerID = "group"
	default:
		out = unservedFindings(s, &v, explainAdvice)
	}
	out = append(out, conflictFindings(s, &v)...)
	if v.Owner != s.Node && slices.Contains(v.NoLAN, v.Owner) { // on the owner itself, Problem says so
		out.add("no-lan", Warning, explainAdvice, "no-lan: its owner %s is answered by nobody on the LAN of its addresses: clients there may not be served", v.Owner)
	}
	if len(v.Unanswered) > 0 && v.IsServed() {
		out.add("unanswered", Outage, catalog["unanswered"].advice, "clients get no answer: %s asked the LAN who has its address, and heard nothing, while other frames of %s arrive there",
			humanize.JoinTruncated(v.Unanswered), v.Owner)
	}
	fails := strings.Join(v.FailingReasons, "; ")
	if v.Problem != "" && !(v.Failing && strings.HasSuffix(v.Problem, fails)) { // otherwise the next finding says the same
		problem.Message = v.Problem
		out = append(out, problem)
	}
	if v.Failing && !isStarting(s) {
		out.addRenamed("group", "check", problem.Grade, problem.Advice, "fails on %s: %s", s.Node, fails)
	}
	if len(v.FailingWeighted) > 0 && v.Owner == s.Node {
		out.add("check", Warning, explainAdvice, "fails on %s, and moves nothing, as no other node is better all the same: %s", s.Node, strings.Join(v.FailingWeighted, "; "))
	}
	if lacksStandby(s, v) {
		out.add("standby", Broken, explainAdvice, "no other node may take it, should %s fail: %s", v.Owner, noStandbyReasons)
	}
	return out
}

// unserved says why nobody answers for a group, if that is so.
func unservedFindings(s core.Status, v *core.VIPStatus, explainAdvice string) (out findingList) {
	switch {
	case v.Conflict != nil:
		g := Warning
		if !v.Open {
			g = Outage
		}
		v.Problem = ""
		out.addRenamed("group", "duplicate-address", g, removeAddressAdvice(v.Conflict.Address, v.Conflict.MAC), "another host, %s, has %s, so this node does not answer for it", v.Conflict.MAC, v.Conflict.Address)
	case v.Moving:
	case v.New:
		out.add("group", Warning, "wait a second and look again", "it is new, and its first owner is about to answer for it")
	case v.State == core.GroupUnowned && v.Epoch == 0:
		out.add("group", Outage, explainAdvice, noOwnerYet)
	case v.State == core.GroupUnowned:
		out.add("group", Outage, explainAdvice, "no node owns it")
	case !v.IsServed() && v.Owner == s.Node:
		out.add("group", Outage, explainAdvice, "this node owns it and does not answer for it%s", humanize.Prefixed(": ", v.Problem))
		v.Problem = ""
	case !v.IsServed():
		out.add("group", Outage, fmt.Sprintf("quorate status on %s says more; %s", v.Owner, explainAdvice),
			"its owner %s does not answer for it", v.Owner)
	}
	return out
}

// alsoThere names the other hosts that answer for a group, or would without the fence.
func conflictFindings(s core.Status, v *core.VIPStatus) (out findingList) {
	for _, c := range v.Claims {
		if c.LastAgoMS >= maxClaimAgeMS {
			continue
		}
		if strings.HasPrefix(v.Problem, c.Address+" ") {
			v.Problem = ""
		}
		out.add("duplicate-address", Unsafe, removeAddressAdvice(c.Address, c.MAC), "another host, %s, claims %s too (%s, the last %s)",
			c.MAC, c.Address, humanize.Count(int(c.Count), "time"), humanize.Ago(c.LastAgoMS))
	}
	for _, node := range v.ManuallyAddedOn {
		if node != s.Node { // on this node, a problem names the device
			out.add("by-hand", Warning, fmt.Sprintf("quorate status on %s says which, and how to remove it there and from that host's own network settings", node),
				"an address of it (%s) stands on the host of %s too, put there by somebody else: only the fence keeps that host from answering",
				humanize.Join(v.Addresses[:min(len(v.Addresses), 3)]), node)
		}
	}
	if isContested(*v) {
		out.add("outranked", Unsafe, "quorate vrrp", "a router outside with the better claim answers too (outranked: hold)")
	}
	return out
}

// takeOff says how to find the host that has an address of the cluster, and what to do there.
func removeAddressAdvice(address, mac string) string {
	return fmt.Sprintf("take %s off that host; ip neigh | grep -i %s shows its other addresses", address, mac)
}

// A Summary is what a person should see at a glance: how things are, what to do if something is wrong, and what the judgement is
// based on.
type Summary struct {
	Grade                  Grade
	Message, Advice, Basis string
}

// Summarize sums up a status and its findings.
func Summarize(s core.Status, all []Finding) Summary {
	out := Summary{Grade: WorstGrade(all)}
	switch {
	case out.Grade > Note:
		out.Message, out.Advice = all[0].Message, all[0].Advice
		if more := len(all) - 1; more > 0 {
			out.Message += fmt.Sprintf(" (and %d more, below)", more)
		}
	case s.Shadow:
		out.Message = "every group would be served"
	case s.Election == core.ElectionVRRP:
		out.Message = "every group has its state by VRRP"
	default:
		out.Message = "one owner at most, all groups served"
	}
	switch {
	case s.Election == core.ElectionVRRP:
		out.Basis = s.Node + ", a VRRP router of its own: " + NoSingleOwner
	case s.Cluster == "":
		out.Basis = fmt.Sprintf("no cluster, seen from %s: %s", s.Node, describeBasis(s))
	default:
		out.Basis = fmt.Sprintf("cluster %s, seen from %s: %s", s.Cluster, s.Node, describeBasis(s))
	}
	return out
}

// Fence names the kind of a fence, and how it is attached to devices if that is known.
func DescribeFence(kind, attached string) string { return kind + humanize.Parenthesize(attached) }

// facts lists what the promise of a single owner depends on at present.
func describeBasis(s core.Status) string {
	voters, reachable := s.VoterCounts()
	out := fmt.Sprintf("%d of %s heard", reachable, humanize.Count(voters, "voter"))
	switch tolerance := FaultTolerance(s.Members); {
	case voters == 0:
		out = "no voters known"
	case tolerance > 0:
		out += fmt.Sprintf(", can lose %d", tolerance)
	case reachable > voters/2:
		out += ", can lose none"
	}
	out += fmt.Sprintf("; fence %s; lease %s", DescribeFence(s.Fence, s.FenceAttached), humanize.ShortDuration(s.LeaseMS))
	if len(s.SpeaksFor) > 0 {
		out += "; this host may speak for " + humanize.Join(s.SpeaksFor) + " without owning it"
	}
	if len(s.RealServerFor) > 0 {
		out += fmt.Sprintf("; this host serves %s from its loopback device without owning it (speaks_for: [%[1]s] would say so)", humanize.Join(s.RealServerFor))
	}
	if left, some := minLeaseRemaining(s); some {
		out += fmt.Sprintf(", %s left at least", humanize.ShortDuration(left))
	}
	return out + humanize.Prefixed("; leader ", s.Leader)
}

// leastLease returns the shortest remaining time of the leases held by this node, in milliseconds.
func minLeaseRemaining(s core.Status) (left float64, ok bool) {
	for _, v := range s.VIPs {
		if v.State == core.GroupActive && !v.Unconfirmed && (!ok || v.LeaseRemainingMS < left) {
			left, ok = v.LeaseRemainingMS, true
		}
	}
	return left, ok
}
