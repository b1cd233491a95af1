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

// A link states that one finding can explain another.
type link struct{ cause, effect *Finding }

// findLinks returns the links between the findings, each before the links that start at its effect. It
// changes no finding, and does not compare severities.
func findLinks(all []Finding) (links []link) {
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
		candidates := withCodes(e.causes)
		for _, effect := range withCodes(e.effects) {
			for _, cause := range e.causesOf(effect, candidates) {
				links = append(links, link{cause, effect})
			}
		}
	}
	return append(links, findRepetitions(all, links)...)
}

// causesOf returns the candidates that explain the effect. One fault can have a finding for each of
// many groups, and only the first of those is returned.
func (e explanation) causesOf(effect *Finding, candidates []*Finding) (causes []*Finding) {
	for _, c := range candidates {
		isAlike := func(o *Finding) bool { return byCondition(*o) == byCondition(*c) }
		if e.related(c, effect) && !slices.ContainsFunc(causes, isAlike) {
			causes = append(causes, c)
		}
	}
	return causes
}

// findRepetitions keeps the fault of one host from being listed once for each group. It returns
// links from the first such finding to the others, which are then shown below it. It skips the
// findings that the known links explain.
func findRepetitions(all []Finding, known []link) []link {
	return linkToFirst(all, known, func(f *Finding) (mergeKey, bool) {
		k := byCondition(*f)
		k.severity = k.severity.Verdict()
		k.message = strings.TrimPrefix(f.Message, f.Group)
		return k, f.Group != "" && f.isHostFault()
	})
}

// linkToFirst links each finding to the first one with the same key. It skips the findings that have no key,
// and those that the known links explain.
func linkToFirst(all []Finding, known []link, keyOf func(*Finding) (mergeKey, bool)) (links []link) {
	explained := map[*Finding]bool{}
	for _, l := range known {
		explained[l.effect] = true
	}
	first := map[mergeKey]*Finding{}
	for i := range all {
		f := &all[i]
		switch k, ok := keyOf(f); {
		case !ok || explained[f]:
		case first[k] == nil:
			first[k] = f
		default:
			links = append(links, link{first[k], f})
		}
	}
	return links
}

// severeEnough drops the links whose cause looks less severe than its effect. Text for humans shows
// only the root causes, and a warning must not hide the outage that decides the verdict. shown maps
// a severity to the one that the reader sees.
func severeEnough(links []link, shown func(finding.Severity) finding.Severity) []link {
	return slicesx.Filter(links, func(l link) bool { return shown(l.cause.Severity) >= shown(l.effect.Severity) })
}

// attachEffects sets CausedBy and Consequences in the findings. A cause takes over the remedy and the
// connection error of its effects.
func attachEffects(all []Finding, links []link) {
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
	keepConnectionErrors(links)
	listConsequences(links)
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
		root.hasClientFacingEffect = root.hasClientFacingEffect || slices.Contains(clientFacing, effect.Code)
		line := effect.asConsequenceOf(causeOf[effect])
		switch n := len(root.Consequences); {
		case line == "", slices.Contains(root.Consequences, line), n > maxConsequences:
		case n == maxConsequences:
			root.Consequences = append(root.Consequences, "and more, which `quorate status --json` lists")
		default:
			root.Consequences = append(root.Consequences, line)
		}
	}
}

// addQuorumConsequence tells the operator that a host's fault has also ended failover, because the
// cluster now needs every remaining vote. Only the forecast shows that, and no finding does. The
// line is added if the fault is the only root cause, and so is certainly the reason. all must be
// sorted.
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
	codes{nodestatus.CodeWitnessNotRegistered, nodestatus.CodeWitnessFailing, nodestatus.CodeNotOperational},
)

// asConsequenceOf returns the line that stands for f below its cause, or "" if f needs none.
func (f *Finding) asConsequenceOf(cause *Finding) string {
	switch {
	case slices.Contains(symptomCodes, f.Code) && f.Severity < finding.Outage:
		return ""
	case f.Code == cause.Code && f.Group != "": // see findRepetitions
		return f.Group + " is affected in the same way"
	}
	return cmp.Or(f.summary, f.Message)
}
