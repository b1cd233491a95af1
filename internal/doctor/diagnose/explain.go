package diagnose

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

type codes = []nodestatus.Code

// An explanation states that a finding with one of the codes in causes explains a finding with one of
// the codes in effects, if their subjects are related.
type explanation struct {
	causes, effects codes
	related         func(cause, effect *Finding) bool
}

// mismatchCodes are the codes of the findings about nodes that reject each other.
var mismatchCodes = slicesx.Map(slices.Sorted(maps.Keys(mismatchTexts)),
	func(s nodestatus.LinkState) nodestatus.Code { return nodestatus.Code(s) })

// explanations lists which findings explain which others. An effect disappears from the text, so an
// entry belongs here only if the effect tells the operator nothing more to do. A code occurs as an
// effect only in entries before those in which it is a cause.
var explanations = []explanation{
	// The causes that doctor's probes find.
	{codes{"config", "key-file", "address-gone", "by-hand"}, codes{"daemon"}, sameNode},
	{codes{"config"}, codes{nodestatus.CodeReloadIncomplete}, sameNode},
	{codes{"capabilities"}, codes{"fence"}, preventsFence},
	{codes{doctor.CodeCheckProgram}, codes{"check", unfitCode(election.UnfitCheckFailed.String())}, sameNode},
	{codes{"device"}, codes{"host-mismatch", "no-lan"}, sameNode},
	{codes{"device"}, ineligibleCodes(election.UnfitNoDevice, election.UnfitNoCarrier), sameNode},
	{codes{"device"}, ineligibleCodes(election.UnfitNoLAN, election.UnfitCutOff), sameNode},
	{codes{"host-mismatch"}, ineligibleCodes(election.UnfitNoDevice, election.UnfitKernelRefused), sameNode},
	{codes{"ipv6-disabled"}, ineligibleCodes(election.UnfitKernelRefused, election.UnfitNoAdvertSource), sameNode},
	{codes{"tcp", "udp"}, codes{"node-silent"}, breaksPath},
	{codes{"udp"}, codes{"node-unable"}, breaksPath},
	{codes{"disk"}, codes{"node-unable"}, breaksNode},
	{codes{"tcp"}, codes{codeNoLeader}, isProbedPath},
	{codes{"lan"}, ineligibleCodes(election.UnfitNoLAN, election.UnfitCutOff), breaksPath},
	{codes{"other-fence", "forged-mac"}, codes{"unanswered"}, fromNode},
	{codes{"network-path"}, codes{"single-path"}, anySubject},
	{codes{"second-network"}, codes{nodestatus.CodeNoSecondAddress}, sameNode},

	// The causes that the status shows too.
	{mismatchCodes, codes{codeNoQuorum, codeNotFormed, "joining"}, anySubject},
	{mismatchCodes, codes{"node-silent"}, sameNode},
	{codes{"address-gone"}, codes{codeNoQuorum, codeNotFormed, "joining", "node-silent"}, anySubject},
	{codes{"addresses-changed"}, codes{codeNoQuorum, codeNotFormed, codeNoLeader, "node-unable",
		nodestatus.CodeAddressNotRegistered, nodestatus.CodeNotOperational}, anySubject},
	{codes{"addresses-changed"}, codes{"node-silent"}, sameNode},
	{codes{codeNoQuorum}, codes{codeVIPUnknown, "not-ready"}, anySubject},
	{codes{"address-gone"}, codes{nodestatus.CodeNotOperational}, sameNode},
	{codes{"node-silent", "node-unable"}, codes{codeOwnerNotServing}, sameNode},
	{codes{"node-silent"}, codes{"standby"}, isOnlyStandby},
	{codes{nodestatus.CodeDiskFailed}, codes{nodestatus.CodeLeaseBoundNotSaved, "not-ready"}, sameNode},
	{codes{nodestatus.CodeFenceDetached}, codes{nodestatus.IneligibleCode(election.UnfitKernelRefused)}, sameNode},
	{codes{nodestatus.CodeManualVIP}, codes{nodestatus.IneligibleCode(election.UnfitManualAddress)}, sameNode},
	{codes{nodestatus.CodeWitnessNotRegistered}, codes{"witness"}, anySubject},
	{codes{"arp-ignore", "rp-filter"}, codes{"unanswered"}, sameNode},
	{codes{codeSuccessorMissing}, codes{codeVotersMissing}, anySubject},
}

// ineligibleCodes returns the codes of a node that is ineligible for one of the reasons, as the node
// itself and as its peers report it.
func ineligibleCodes(reasons ...election.Unfit) (all codes) {
	for _, reason := range reasons {
		all = append(all, nodestatus.IneligibleCode(reason), unfitCode(reason.String()))
	}
	return all
}

// mayExplain reports whether explanations has an entry for the two codes.
func mayExplain(cause, effect nodestatus.Code) bool {
	return slices.ContainsFunc(explanations, func(e explanation) bool {
		return slices.Contains(e.causes, cause) && slices.Contains(e.effects, effect)
	})
}

func anySubject(_, _ *Finding) bool { return true }

func sameNode(cause, effect *Finding) bool {
	return effect.Node != "" && (cause.Node == effect.Node && cause.To == "" || slices.Contains(cause.peers, effect.Node))
}

// fromNode reports whether the cause is about the effect's node, or about the packets that it sends.
func fromNode(cause, effect *Finding) bool { return cause.Node == effect.Node }

// preventsFence excludes the warning about fence: lifetime, which is a setting and not a failure.
func preventsFence(cause, effect *Finding) bool {
	return effect.Grade != Warning && sameNode(cause, effect)
}

func isProbedPath(cause, _ *Finding) bool { return cause.To != "" }

// breaksNode reports whether the cause is a failure of the effect's node. An effect that is an outage
// stays visible, because it names the VIPs that are down.
func breaksNode(cause, effect *Finding) bool {
	return cause.Grade >= Broken && effect.Grade < Outage && sameNode(cause, effect)
}

// breaksPath is like breaksNode for a failed path to or from the effect's node. If the effect is about
// a path too, both must be between the same nodes.
func breaksPath(cause, effect *Finding) bool {
	isEnd := func(node string) bool { return node == cause.Node || node == cause.To }
	return cause.To != "" && effect.Grade < Outage && isEnd(effect.Node) && (effect.To == "" || isEnd(effect.To))
}

// isOnlyStandby reports whether the cause is about the one node that could otherwise take over. The
// note that a VRRP router outside the cluster will do so stays visible.
func isOnlyStandby(cause, effect *Finding) bool {
	return effect.Grade > Note && cause.To == "" && slices.Equal(effect.peers, []string{cause.Node})
}

// clientFacing are the codes of the warnings during which clients may not be served although the
// VIPs are up.
var clientFacing = codes{codeOwnerFailing, codeOwnerLowered, "hook-failed"}

// urgency ranks findings by grade, except that a warning about the clients' service comes before the
// findings about the next failover. Greater values are more urgent.
func (f *Finding) urgency() int {
	if f.Grade == Warning && slices.Contains(clientFacing, f.Code) {
		return 2*int(Broken) + 1
	}
	return 2 * int(f.Grade)
}

// linkCauses sets CausedBy in the findings. severity maps a grade to the scale that the reader sees.
// A finding never explains a more severe one, so the root causes always justify the verdict. A cause
// hides its effects, and so takes over their remedy.
func linkCauses[S cmp.Ordered](all []Finding, severity func(Grade) S) {
	byCode := map[nodestatus.Code][]*Finding{}
	for i := range all {
		if f := &all[i]; f.Grade > Healthy {
			byCode[f.Code] = append(byCode[f.Code], f)
		}
	}
	withCodes := func(wanted codes) (found []*Finding) {
		for _, code := range wanted {
			found = append(found, byCode[code]...)
		}
		return found
	}
	for _, e := range explanations {
		causes := withCodes(e.causes)
		for _, effect := range withCodes(e.effects) {
			for _, cause := range causes {
				explains := severity(cause.Grade) >= severity(effect.Grade) && e.related(cause, effect)
				if explains && !slices.Contains(effect.CausedBy, cause.Code) {
					effect.CausedBy = append(effect.CausedBy, cause.Code)
					effect.Advice = cause.Advice // its own advice assumes that the cause is unknown
					cause.remedy = cmp.Or(cause.remedy, effect.remedy)
				}
			}
		}
	}
	for i := range all {
		if f := &all[i]; f.remedy != "" {
			f.Advice = f.remedy + humanize.Prefixed(". Then ", cmp.Or(f.Advice, catalog[f.ID].advice))
		}
	}
}

// sortFindings sorts by verdict, then root causes before their effects, then by urgency.
func sortFindings(all []Finding) {
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(
			cmp.Compare(b.Grade.verdict(), a.Grade.verdict()),
			cmp.Compare(min(len(a.CausedBy), 1), min(len(b.CausedBy), 1)),
			cmp.Compare(b.urgency(), a.urgency()),
		)
	})
}

// RootCauses returns the findings that no other finding explains. Text for humans shows only these,
// whereas JSON and metrics have every finding.
func RootCauses(all []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f Finding) bool { return len(f.CausedBy) > 0 })
}
