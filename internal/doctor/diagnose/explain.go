package diagnose

import (
	"cmp"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/nodestatus"
)

type codes = []nodestatus.Code

// An explanation states that a finding with one of the codes in causes explains a finding with one of
// the codes in effects, if their subjects are related.
type explanation struct {
	causes, effects codes
	related         func(cause, effect *Finding) bool
}

// mismatchCodes are the codes of the findings about nodes that reject each other.
var mismatchCodes = codes{"other-key", "other-cluster", "other-version", "other-formation", "bad-certificate"}

// explanations lists which findings explain which others. An effect disappears from the text, so an
// entry belongs here only if the effect tells the operator nothing more to do. A code occurs as an
// effect only in entries before those in which it is a cause.
var explanations = []explanation{
	{mismatchCodes, codes{codeNoQuorum, codeNotFormed, "joining"}, anySubject},
	{mismatchCodes, codes{"node-silent"}, sameNode},
	{codes{"address-gone"}, codes{codeNoQuorum, codeNotFormed, "joining", "node-silent"}, anySubject},
	{codes{"addresses-changed"}, codes{codeNoQuorum, codeNotFormed, codeNoLeader, "node-unable",
		nodestatus.CodeAddressNotRegistered, nodestatus.CodeNotOperational}, anySubject},
	{codes{"addresses-changed"}, codes{"node-silent"}, sameNode},
	{codes{codeNoQuorum}, codes{codeVIPUnknown, "not-ready"}, anySubject},
	{codes{"address-gone"}, codes{nodestatus.CodeNotOperational}, sameNode},
	{codes{"node-silent", "node-unable"}, codes{codeOwnerNotServing}, sameNode},
	{codes{nodestatus.CodeDiskFailed}, codes{nodestatus.CodeLeaseBoundNotSaved, "not-ready"}, sameNode},
	{codes{nodestatus.CodeFenceDetached}, codes{nodestatus.IneligibleCode(election.UnfitKernelRefused)}, sameNode},
	{codes{nodestatus.CodeManualVIP}, codes{nodestatus.IneligibleCode(election.UnfitManualAddress)}, sameNode},
	{codes{nodestatus.CodeWitnessNotRegistered}, codes{"witness"}, anySubject},
	{codes{"arp-ignore", "rp-filter"}, codes{"unanswered"}, sameNode},
	{codes{codeSuccessorMissing}, codes{codeVotersMissing}, anySubject},
}

func anySubject(_, _ *Finding) bool { return true }

func sameNode(cause, effect *Finding) bool {
	return effect.Node != "" && (cause.Node == effect.Node && cause.To == "" || slices.Contains(cause.peers, effect.Node))
}

// clientFacing are the codes of the warnings during which clients may not be served although the
// VIPs are up.
var clientFacing = codes{codeOwnerFailing, codeOwnerLowered, "hook-failed", "no-lan"}

// urgency ranks findings by grade, except that a warning about the clients' service comes before the
// findings about the next failover. Greater values are more urgent.
func (f *Finding) urgency() int {
	if f.Grade == Warning && slices.Contains(clientFacing, f.Code) {
		return 2*int(Broken) + 1
	}
	return 2 * int(f.Grade)
}

// linkCauses sets CausedBy in the findings and returns them sorted: by severity, then root causes
// before their effects, then by urgency. severity maps a grade to the scale that the reader sees. A
// finding never explains a more severe one, so the root causes always justify the verdict.
func linkCauses[S cmp.Ordered](all []Finding, severity func(Grade) S) []Finding {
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
				}
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Finding) int {
		return cmp.Or(
			cmp.Compare(severity(b.Grade), severity(a.Grade)),
			cmp.Compare(min(len(a.CausedBy), 1), min(len(b.CausedBy), 1)),
			cmp.Compare(b.urgency(), a.urgency()),
		)
	})
	return all
}

// RootCauses returns the findings that no other finding explains. Text for humans shows only these,
// whereas JSON and metrics have every finding.
func RootCauses(all []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f Finding) bool { return len(f.CausedBy) > 0 })
}
