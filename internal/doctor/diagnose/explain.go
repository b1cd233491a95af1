package diagnose

import (
	"cmp"
	"maps"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/eligibility"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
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

// pathCodes are the codes of the findings about paths between nodes.
var pathCodes = append(codesOf(finding.TCP, finding.UDP, finding.NodeSilent, finding.PacketLoss, finding.NetworkPath,
	finding.SinglePath, finding.LAN, finding.Witness), nodestatus.CodeWitnessNotRegistered)

// standbyFaultCodes are the codes of the faults that keep a node from taking over some groups.
var standbyFaultCodes = append(ineligibleCodes(eligibility.Faults()...),
	codeOf(finding.Check), codeStandbyLowered, codeOf(finding.Program))

// hostFaultCodes are the codes of the faults of one host that the forecast takes into account.
var hostFaultCodes = slices.Concat(standbyFaultCodes, mismatchCodes,
	codesOf(finding.NodeSilent, finding.NodeUnable, finding.TCP, finding.UDP),
	codes{codeNodeInterfaceDown, codeOtherWitness, nodestatus.CodeDiskFailed, nodestatus.CodeWitnessNotRegistered,
		nodestatus.CodeWitnessOutdated, nodestatus.CodeNodeOutdated, nodestatus.CodeFenceDetached, nodestatus.CodeManualVIP})

func (f *Finding) isHostFault() bool { return slices.Contains(hostFaultCodes, f.Code) }

var (
	lossCodes      = codesOf(finding.PacketLoss, finding.LANLoss)
	cutOffCodes    = ineligibleCodes(election.UnfitCutOff)
	noCarrierCodes = ineligibleCodes(election.UnfitNoCarrier)
	// lostLinkCodes are the codes that a node reports for a group after it has lost a link.
	lostLinkCodes = append(ineligibleCodes(election.UnfitNoLAN, election.UnfitCheckFailed), codeOf(finding.Check))
)

// explanations lists which findings explain which others. An effect loses its own advice, so an
// entry belongs here only if the effect tells the operator nothing more to do. A code occurs as an
// effect only in entries before those in which it is a cause.
var explanations = []explanation{
	// A host has lost a network, or shares its address with another host.
	{codes{codeNodeAddressInUse}, append(codes{codeOf(finding.NodeUnable), CodeNoQuorum}, pathCodes...), anySubject},
	{codes{codeNodeInterfaceDown}, codes{CodeNoQuorum, codeNotFormed}, anySubject},
	{codes{codeNodeInterfaceDown}, slices.Concat(noCarrierCodes, cutOffCodes), dependsOnInterface},
	{codes{codeNodeInterfaceDown}, codesOf(finding.Device), sameSubject},
	{codes{codeNodeInterfaceDown}, codesOf(finding.NodeSilent), sameNode},
	{codesOf(finding.Device),
		ineligibleCodes(election.UnfitNoDevice, election.UnfitNoCarrier, election.UnfitNoLAN, election.UnfitCutOff), sameNode},
	{append(codes{codeNodeInterfaceDown}, cutOffCodes...), pathCodes, isOnAllPaths},
	{codesOf(finding.AddressGone), append(ineligibleCodes(election.UnfitNoAdvertSource), codeOf(finding.Check)), lacksOwnAddress},

	// A member is too old to take part.
	{codes{nodestatus.CodeWitnessOutdated}, codes{codeOf(finding.Witness), codeVotersMissing}, anySubject},
	{codes{nodestatus.CodeWitnessOutdated, nodestatus.CodeNodeOutdated},
		codesOf(finding.NodeSilent, finding.NodeUnable, finding.NotReady, finding.TCP, finding.UDP), blocksNode},

	// The nodes disagree about the witness.
	{codes{codeNewHostWitness}, append(codesOf(finding.Witness, finding.Voters), codeOtherWitness, CodeNoQuorum,
		nodestatus.CodeWitnessNotSwitched, nodestatus.CodeNotOperational), anySubject},
	{codes{codeNewHostWitness}, append(codesOf(finding.NodeUnable), pathCodes...), concernsPeer},
	{codes{codeOtherWitness}, codesOf(finding.Witness), anySubject},
	{codes{codeOtherWitness}, append(codesOf(finding.NodeUnable), pathCodes...), concernsPeer},

	// Packet loss explains the timeouts on the same path. A link that is down or lossy explains why its node
	// lacks a LAN or a tracked interface.
	{codesOf(finding.PacketLoss), append(codesOf(finding.TCP, finding.UDP, finding.RTT, finding.Witness),
		nodestatus.CodeWitnessNotRegistered), hasSamePaths},
	{codesOf(finding.PacketLoss), codesOf(finding.NodeSilent, finding.NodeUnable, finding.LANLoss), isAtEndOfPath},
	{codesOf(finding.LANLoss), codesOf(finding.SinglePath), hasSamePaths},
	{slices.Concat(codes{codeNodeInterfaceDown}, noCarrierCodes, cutOffCodes, codesOf(finding.LANLoss)), lostLinkCodes, losesLink},

	// The causes that doctor's probes find.
	{codesOf(finding.Config, finding.KeyFile), codesOf(finding.Restart), sameNode},
	{codesOf(finding.Restart), codes{nodestatus.CodeReloadIncomplete, nodestatus.CodeSecretsNotReloaded}, sameNode},
	{codesOf(finding.Config, finding.KeyFile, finding.AddressGone, finding.ByHand), codesOf(finding.Daemon), sameNode},
	{codesOf(finding.Config), codes{nodestatus.CodeReloadIncomplete}, sameNode},
	{codesOf(finding.Capabilities), codesOf(finding.Fence), preventsFence},
	{codes{doctor.CodeCheckProgram}, codes{codeOf(finding.Check), unfitCode(election.UnfitCheckFailed.String())},
		sameNode},
	{codesOf(finding.Device), codesOf(finding.HostMismatch, finding.NoLAN), sameNode},
	{codesOf(finding.HostMismatch), ineligibleCodes(election.UnfitNoDevice, election.UnfitKernelRefused), sameNode},
	{codesOf(finding.IPv6Disabled), ineligibleCodes(election.UnfitKernelRefused, election.UnfitNoAdvertSource),
		sameNode},
	{codesOf(finding.UDP), codesOf(finding.TCP, finding.NodeSilent), hasSamePaths},
	{codesOf(finding.TCP, finding.UDP), codesOf(finding.NodeSilent), breaksPath},
	{codesOf(finding.UDP), codesOf(finding.NodeUnable, finding.NetworkPath), breaksPath},
	{codesOf(finding.Disk), codes{codeOf(finding.NodeUnable), nodestatus.CodeDiskFailed}, breaksNode},
	{codesOf(finding.TCP), codes{codeNoLeader}, isProbedPath},
	{codesOf(finding.LAN), ineligibleCodes(election.UnfitNoLAN), breaksPath},
	{codesOf(finding.OtherFence, finding.ForgedMAC, finding.LANLoss), codesOf(finding.Unanswered), fromNode},
	{codesOf(finding.NetworkPath), codesOf(finding.SinglePath), anySubject},
	{codesOf(finding.SecondNetwork), codes{nodestatus.CodeNoSecondAddress}, sameNode},

	// The causes that the status shows too.
	{mismatchCodes, codes{CodeNoQuorum, codeNotFormed, codeOf(finding.Joining)}, anySubject},
	{codesOf(finding.AddressGone),
		codes{CodeNoQuorum, codeNotFormed, codeOf(finding.Joining), codeOf(finding.NodeSilent)}, anySubject},
	{codesOf(finding.AddressesChanged), codes{CodeNoQuorum, codeNotFormed, codeNoLeader, codeOf(finding.NodeUnable),
		nodestatus.CodeAddressNotRegistered, nodestatus.CodeNotOperational}, anySubject},
	{append(codes{codeOf(finding.AddressesChanged), CodeNoQuorum}, mismatchCodes...), codesOf(finding.NodeSilent), sameNode},
	{codesOf(finding.TCP, finding.NodeUnable), codesOf(finding.NodeSilent), blocksNode},
	{codesOf(finding.TCP, finding.NodeUnable), append(codesOf(finding.Witness, finding.SinglePath),
		nodestatus.CodeWitnessNotRegistered), blocksPaths},
	{codes{nodestatus.CodeWitnessNotRegistered}, codesOf(finding.NodeSilent), blocksNode},
	{codesOf(finding.NodeSilent), codesOf(finding.Witness), isOnAllPaths},
	{codes{CodeNoQuorum}, codes{codeVIPUnknown, codeOf(finding.NotReady)}, anySubject},
	{codesOf(finding.AddressGone), codes{nodestatus.CodeNotOperational}, sameNode},
	{codesOf(finding.NodeSilent, finding.NodeUnable), codes{codeOwnerNotServing}, sameNode},
	{codes{nodestatus.CodeDiskFailed}, codes{nodestatus.CodeLeaseBoundNotSaved, codeOf(finding.NotReady)}, sameNode},
	{codesOf(finding.NodeUnable), codes{nodestatus.CodeWitnessFailing}, isDiskOfPeer},
	{codes{nodestatus.CodeFenceDetached}, codes{nodestatus.IneligibleCode(election.UnfitKernelRefused)}, sameNode},
	{codes{nodestatus.CodeManualVIP}, codes{nodestatus.IneligibleCode(election.UnfitManualAddress)}, sameNode},
	{codes{nodestatus.CodeWitnessNotRegistered}, codesOf(finding.Witness), anySubject},
	{codesOf(finding.ARPIgnore, finding.RPFilter), codesOf(finding.Unanswered), sameNode},
	{codes{codeSuccessorMissing}, codes{codeVotersMissing}, anySubject},

	// A fault keeps one of several groups that belong together from the owner of another.
	{append(ineligibleCodes(eligibility.Faults()...), codeOf(finding.Check)), codesOf(finding.SplitGroups), keepsGroupsApart},

	// A fault of a standby leaves a group without one.
	{codesOf(finding.NodeSilent, finding.NodeUnable), codesOf(finding.Standby, finding.DuplicateAddress), isAmongPeers},
	{standbyFaultCodes, codesOf(finding.Standby), isStandbyOfGroup},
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

// clientFacing are the codes of the warnings during which clients may not be served although the
// VIPs are up.
var clientFacing = codes{codeOwnerFailing, codeOwnerLowered, codeOf(finding.HookFailed), codeOf(finding.Flapping),
	codeOf(finding.SplitGroups)}

// urgency ranks findings by severity, except that a warning about the clients' service, or its cause, comes
// before the findings about the next failover. Greater values are more urgent.
func (f *Finding) urgency() int {
	isAboutClients := f.Severity == finding.Warning && slices.Contains(clientFacing, f.Code)
	if isAboutClients || f.hasClientFacingEffect && f.Severity <= finding.Broken {
		return 2*int(finding.Broken) + 1
	}
	return 2 * int(f.Severity)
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

// RootCauses returns the findings that no other finding explains. Text for humans shows only these and
// their consequences, whereas JSON and metrics have every finding.
func RootCauses(all []Finding) []Finding {
	return slices.DeleteFunc(slices.Clone(all), func(f Finding) bool { return len(f.CausedBy) > 0 })
}
