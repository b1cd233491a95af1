package diagnose

import (
	"cmp"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A link states that one finding explains another.
type link struct{ cause, effect *Finding }

// linkCauses sets CausedBy and Consequences in the findings, and returns the links between them. shown maps
// a severity to the one that the reader sees. A finding never explains a more severe one, so the root causes
// always justify the verdict. A cause takes over the remedy of its effects.
func linkCauses(all []Finding, shown func(finding.Severity) finding.Severity) []link {
	links := findLinks(all, shown)
	links = append(links, linkRepetitions(all, links)...)
	for _, l := range links {
		if len(l.effect.CausedBy) == 0 {
			l.effect.Advice = l.cause.Advice // its own advice assumes that the cause is unknown
		}
		if !slices.Contains(l.effect.CausedBy, l.cause.Code) {
			l.effect.CausedBy = append(l.effect.CausedBy, l.cause.Code)
		}
	}
	for _, l := range slices.Backward(links) {
		l.cause.remedy = cmp.Or(l.cause.remedy, l.effect.remedy)
	}
	for i := range all {
		if f := &all[i]; f.remedy != "" {
			f.Advice = f.remedy + humanize.Prefixed(". Then ", cmp.Or(f.Advice, catalog[f.ID].advice))
		}
	}
	listConsequences(links)
	return links
}

// findLinks applies the explanations, and returns the links in their order. It starts with the last ones,
// so that a severity passes from an effect to its root cause.
func findLinks(all []Finding, shown func(finding.Severity) finding.Severity) (links []link) {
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
	for _, e := range slices.Backward(explanations) {
		causes := withCodes(e.causes)
		for _, effect := range slices.Backward(withCodes(e.effects)) {
			for _, cause := range slices.Backward(e.causesOf(effect, causes, shown)) {
				links = append(links, link{cause, effect})
			}
		}
	}
	slices.Reverse(links)
	return links
}

// causesOf returns the candidates that explain the effect. Of those that differ only in their group, it returns
// the first. It raises the fault of a host to Broken if the effect is.
func (e explanation) causesOf(
	effect *Finding, candidates []*Finding, shown func(finding.Severity) finding.Severity,
) (causes []*Finding) {
	for _, c := range candidates {
		isAlike := func(o *Finding) bool { return o.Code == c.Code && o.Subject == c.Subject }
		if slices.ContainsFunc(causes, isAlike) || !e.related(c, effect) {
			continue
		}
		if c.Severity == finding.Warning && effect.Severity == finding.Broken && c.isHostFault() {
			c.Severity = finding.Broken
		}
		if shown(c.Severity) >= shown(effect.Severity) {
			causes = append(causes, c)
		}
	}
	return causes
}

// linkRepetitions returns links from the finding about a host's fault for one group to the same finding for
// the other groups. It skips the findings that the known links explain.
func linkRepetitions(all []Finding, known []link) (links []link) {
	explained := map[*Finding]bool{}
	for _, l := range known {
		explained[l.effect] = true
	}
	first := map[mergeKey]*Finding{}
	for i := range all {
		f := &all[i]
		if f.Group == "" || !f.isHostFault() || explained[f] {
			continue
		}
		k := byCondition(*f)
		k.severity = k.severity.Verdict()
		k.message = strings.TrimPrefix(f.Message, f.Group)
		if cause := first[k]; cause != nil {
			cause.Severity = max(cause.Severity, f.Severity)
			f.summary = f.Group + " is affected in the same way"
			links = append(links, link{cause, f})
		} else {
			first[k] = f
		}
	}
	return links
}

// maxConsequences limits the lines below one finding.
const maxConsequences = 4

// listConsequences lists each explained finding below one of its root causes, the most urgent first.
func listConsequences(links []link) {
	causeOf := map[*Finding]*Finding{}
	var effects []*Finding
	for _, l := range links {
		if causeOf[l.effect] == nil {
			causeOf[l.effect] = l.cause
			effects = append(effects, l.effect)
		}
	}
	slices.SortStableFunc(effects, func(a, b *Finding) int {
		return cmp.Compare(b.Severity.Verdict(), a.Severity.Verdict())
	})
	for _, effect := range effects {
		root := effect
		for causeOf[root] != nil {
			root = causeOf[root]
		}
		line := effect.asConsequence()
		switch n := len(root.Consequences); {
		case line == "", slices.Contains(root.Consequences, line), n > maxConsequences:
		case n == maxConsequences:
			root.Consequences = append(root.Consequences, "and more, which `quorate status --json` lists")
		default:
			root.Consequences = append(root.Consequences, line)
		}
	}
}

// addQuorumConsequence says below the only root cause, if that costs a vote, that the forecast therefore
// has no failover. No finding of its own says so. all must be sorted.
func addQuorumConsequence(s nodestatus.Status, all []Finding) {
	v, found := slicesx.Find(s.VIPs, func(v nodestatus.VIPStatus) bool {
		return v.IsServed() && v.Forecast != nil && v.Forecast.IfFails.Code == nodestatus.CodeQuorumLost
	})
	if found && len(RootCauses(all)) == 1 && all[0].Severity == finding.Broken && all[0].isHostFault() {
		all[0].Consequences = append(all[0].Consequences, "no failover: if "+v.Owner+" fails, the cluster loses its quorum")
	}
}

// symptomCodes are the findings that tell the operator nothing new once their cause is known. They are not
// listed as consequences.
var symptomCodes = slices.Concat(
	codesOf(finding.TCP, finding.UDP, finding.PacketLoss, finding.NodeSilent, finding.NodeUnable),
	codes{nodestatus.CodeWitnessNotRegistered, nodestatus.CodeNotOperational},
)

// asConsequence returns the line that stands for f below its cause, or "" if f needs none.
func (f *Finding) asConsequence() string {
	if slices.Contains(symptomCodes, f.Code) && f.Severity < finding.Outage {
		return ""
	}
	return cmp.Or(f.summary, f.Message)
}
