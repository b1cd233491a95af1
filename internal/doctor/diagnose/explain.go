package diagnose

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

type codes = []nodestatus.Code

func codesOf(ids ...finding.ID) codes { return slicesx.Map(ids, codeOf) }

// An explanation states that a finding with one of the codes in causes explains a finding with one of
// the codes in effects, if their subjects are related.
type explanation struct {
	causes, effects codes
	related         func(cause, effect *Finding) bool
}

// mismatchCodes are the codes of the findings about nodes that reject each other.
var mismatchCodes = codesOf(slices.Sorted(maps.Keys(mismatchTexts))...)

// explanations lists which findings explain which others. An effect disappears from the text, so an
// entry belongs here only if the effect tells the operator nothing more to do. A code occurs as an
// effect only in entries before those in which it is a cause.
var explanations = []explanation{
	// The causes that doctor's probes find.
	{codesOf(finding.Config, finding.KeyFile, finding.AddressGone, finding.ByHand), codesOf(finding.Daemon), sameNode},
	{codesOf(finding.Config), codes{nodestatus.CodeReloadIncomplete}, sameNode},
	{codesOf(finding.Capabilities), codesOf(finding.Fence), preventsFence},
	{codes{doctor.CodeCheckProgram}, codes{codeOf(finding.Check), unfitCode(election.UnfitCheckFailed.String())},
		sameNode},
	{codesOf(finding.Device), codesOf(finding.HostMismatch, finding.NoLAN), sameNode},
	{codesOf(finding.Device), ineligibleCodes(election.UnfitNoDevice, election.UnfitNoCarrier), sameNode},
	{codesOf(finding.Device), ineligibleCodes(election.UnfitNoLAN, election.UnfitCutOff), sameNode},
	{codesOf(finding.HostMismatch), ineligibleCodes(election.UnfitNoDevice, election.UnfitKernelRefused), sameNode},
	{codesOf(finding.IPv6Disabled), ineligibleCodes(election.UnfitKernelRefused, election.UnfitNoAdvertSource),
		sameNode},
	{codesOf(finding.TCP, finding.UDP), codesOf(finding.NodeSilent), breaksPath},
	{codesOf(finding.UDP), codesOf(finding.NodeUnable), breaksPath},
	{codesOf(finding.Disk), codesOf(finding.NodeUnable), breaksNode},
	{codesOf(finding.TCP), codes{codeNoLeader}, isProbedPath},
	{codesOf(finding.LAN), ineligibleCodes(election.UnfitNoLAN, election.UnfitCutOff), breaksPath},
	{codesOf(finding.OtherFence, finding.ForgedMAC), codesOf(finding.Unanswered), fromNode},
	{codesOf(finding.NetworkPath), codesOf(finding.SinglePath), anySubject},
	{codesOf(finding.SecondNetwork), codes{nodestatus.CodeNoSecondAddress}, sameNode},

	// The causes that the status shows too.
	{mismatchCodes, codes{CodeNoQuorum, codeNotFormed, codeOf(finding.Joining)}, anySubject},
	{mismatchCodes, codesOf(finding.NodeSilent), sameNode},
	{codesOf(finding.AddressGone),
		codes{CodeNoQuorum, codeNotFormed, codeOf(finding.Joining), codeOf(finding.NodeSilent)}, anySubject},
	{codesOf(finding.AddressesChanged), codes{CodeNoQuorum, codeNotFormed, codeNoLeader, codeOf(finding.NodeUnable),
		nodestatus.CodeAddressNotRegistered, nodestatus.CodeNotOperational}, anySubject},
	{codesOf(finding.AddressesChanged), codesOf(finding.NodeSilent), sameNode},
	{codes{CodeNoQuorum}, codes{codeVIPUnknown, codeOf(finding.NotReady)}, anySubject},
	{codesOf(finding.AddressGone), codes{nodestatus.CodeNotOperational}, sameNode},
	{codesOf(finding.NodeSilent, finding.NodeUnable), codes{codeOwnerNotServing}, sameNode},
	{codesOf(finding.NodeSilent), codesOf(finding.Standby), isOnlyStandby},
	{codes{nodestatus.CodeDiskFailed}, codes{nodestatus.CodeLeaseBoundNotSaved, codeOf(finding.NotReady)}, sameNode},
	{codes{nodestatus.CodeFenceDetached}, codes{nodestatus.IneligibleCode(election.UnfitKernelRefused)}, sameNode},
	{codes{nodestatus.CodeManualVIP}, codes{nodestatus.IneligibleCode(election.UnfitManualAddress)}, sameNode},
	{codes{nodestatus.CodeWitnessNotRegistered}, codesOf(finding.Witness), anySubject},
	{codesOf(finding.ARPIgnore, finding.RPFilter), codesOf(finding.Unanswered), sameNode},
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

// isOnlyStandby reports whether the cause is about the one node that could otherwise take over. The
// note that a VRRP router outside the cluster will do so stays visible.
func isOnlyStandby(cause, effect *Finding) bool {
	return effect.Severity > finding.Note && cause.To == "" && slices.Equal(effect.peers, []string{cause.Node})
}

// clientFacing are the codes of the warnings during which clients may not be served although the
// VIPs are up.
var clientFacing = codes{codeOwnerFailing, codeOwnerLowered, codeOf(finding.HookFailed)}

// urgency ranks findings by severity, except that a warning about the clients' service comes before the
// findings about the next failover. Greater values are more urgent.
func (f *Finding) urgency() int {
	if f.Severity == finding.Warning && slices.Contains(clientFacing, f.Code) {
		return 2*int(finding.Broken) + 1
	}
	return 2 * int(f.Severity)
}

// linkCauses sets CausedBy in the findings. shown maps a severity to the one that the reader sees.
// A finding never explains a more severe one, so the root causes always justify the verdict. A cause
// hides its effects, and so takes over their remedy.
func linkCauses(all []Finding, shown func(finding.Severity) finding.Severity) {
	byCode := map[nodestatus.Code][]*Finding{}
	for i := range all {
		if f := &all[i]; f.Severity > finding.OK {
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
				explains := shown(cause.Severity) >= shown(effect.Severity) && e.related(cause, effect)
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
			cmp.Compare(b.Severity.Verdict(), a.Severity.Verdict()),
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
