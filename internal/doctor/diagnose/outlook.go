package diagnose

import (
	"slices"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A fault does not always break a failover, and doctor must not say so if the forecast knows
// better. A healthy forecast overrules a finding in two cases. Either the forecast has taken the
// fault into account, or the fault is confined to a spare node, which is neither an owner nor a
// successor.

// takeoverIDs are the findings that matter to a failover only if their node gets the group. Any other fault may
// also cost the node its vote.
var takeoverIDs = append([]finding.ID{finding.Device, finding.ForgedMAC, finding.GARP, finding.HostMismatch, finding.LAN,
	finding.NA, finding.OtherFence, finding.Program, finding.Route},
	slicesx.Difference(settingIDs, []finding.ID{finding.SourceNAT})...)

// twoOwnerIDs are the findings that could allow two hosts to hold a VIP, whichever node they are about.
var twoOwnerIDs = []finding.ID{finding.ByHand, finding.Capabilities, finding.ClockRate, finding.DuplicateAddress,
	finding.Fence, finding.Multicast, finding.PacketPriority, finding.Protocol112, finding.Queue, finding.TimeNamespace,
	finding.VRIDCollision, finding.VRRPDiffers}

// An outlook combines the forecasts of all groups.
type outlook struct {
	fails, isUnknown bool
	needed           map[string]bool // the owners and their successors
	voters           []nodestatus.MemberStatus
	explained        map[*Finding]bool // the findings that are linked to an input of the forecast
}

func outlookOf(st nodestatus.Status, links []link) outlook {
	o := outlook{fails: len(st.VIPs) == 0, needed: map[string]bool{}, voters: st.AllVoters(), explained: map[*Finding]bool{}}
	for _, v := range st.VIPs {
		if !v.IsServed() || v.Forecast == nil {
			return outlook{fails: true}
		}
		outcome := v.Forecast.IfFails
		switch {
		case outcome.Result == nodestatus.ResultUnknown, outcome.MoreSuccessors > 0:
			o.isUnknown = true
		case outcome.Result != nodestatus.ResultHealthy && outcome.Code != nodestatus.CodeOtherRole:
			o.fails = true
		}
		o.needed[v.Owner] = true
		for _, node := range outcome.Successors {
			o.needed[node] = true
		}
	}
	o.followLinks(links)
	return o
}

// followLinks marks the findings that describe a fault which the forecast has taken into account
// under another name. First come the effects of such a fault. Then come the results of probes that
// have found its cause on a host. The other effects of that cause stay unmarked, because the
// forecast does not know them.
func (o outlook) followLinks(links []link) {
	for _, l := range links {
		o.explained[l.effect] = o.explained[l.effect] || o.evaluates(l.cause)
	}
	for _, l := range links {
		o.explained[l.cause] = o.explained[l.cause] || o.evaluates(l.effect) && l.cause.To == ""
	}
}

// evaluates reports whether the forecast has taken the fault behind f into account.
func (o outlook) evaluates(f *Finding) bool { return f.isForecastInput || o.explained[f] }

// worksDespite reports whether the forecast shows that a failover works despite f.
func (o outlook) worksDespite(f *Finding) bool {
	return o.isHealthy() && (o.evaluates(f) || o.spareNodeOf(f) != "")
}

func (o outlook) isHealthy() bool { return !o.fails && !o.isUnknown }

// spareNodeOf returns the spare node to which the fault behind f is confined, or "".
func (o outlook) spareNodeOf(f *Finding) string {
	isOnLAN := f.ID == finding.MTU && f.Interface != "" // and not between the node ports
	mayCostVote := !isOnLAN && !slices.Contains(takeoverIDs, f.ID)
	node, _ := slicesx.Find([]string{f.To, f.Node}, func(node string) bool {
		return node != "" && !o.needed[node] && !(mayCostVote && o.needsVoteOf(node))
	})
	return node
}

// needsVoteOf reports whether the cluster would not survive the loss of an owner without the node's vote.
func (o outlook) needsVoteOf(node string) bool { return FaultTolerance(withFailed(o.voters, node)) < 1 }

// linkSpareNodeFaults keeps one fault of a spare node from filling the report with warnings. It
// returns links from the first warning about the fault to the others. All failed tests of the
// node's paths count as one fault, and so do its other findings that share an ID. It skips the
// findings that the known links explain.
func (o outlook) linkSpareNodeFaults(all []Finding, known []link) []link {
	return linkToFirst(all, known, func(f *Finding) (key mergeKey, ok bool) {
		if f.Severity != finding.Warning || !o.isHealthy() || slices.Contains(twoOwnerIDs, f.ID) {
			return key, false
		}
		key.subject.Node = o.spareNodeOf(f)
		if f.To == "" {
			key.id = f.ID
		}
		return key, key.subject.Node != ""
	})
}

// isUncertain reports whether doctor should say that it cannot tell. Some findings would break a
// failover, but the forecast, which has taken each of them into account, predicts neither success
// nor failure.
func (o outlook) isUncertain(all []Finding) bool {
	broken := 0
	for i := range all {
		switch f := &all[i]; {
		case f.Severity < finding.Broken:
		case f.Severity > finding.Broken || !o.evaluates(f):
			return false
		default:
			broken++
		}
	}
	return broken > 0 && !o.fails
}
