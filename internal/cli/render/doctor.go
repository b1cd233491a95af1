package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

// WriteDoctor renders the doctor's report. It explains each problem first, then lists the checks
// that passed, and ends with a summary.
func WriteDoctor(p *termui.Page, r doctor.Report) {
	replied := 0
	for _, n := range r.Nodes {
		if n.Replied {
			replied++
		}
	}
	fmt.Fprintf(p, "cluster: %s   run from: %s   %d of %s responded in %.0f ms\n",
		cmp.Or(r.Cluster, "none"), r.Node, replied, humanize.Count(len(r.Nodes), "node"), r.ElapsedMS)
	if !r.Daemon {
		p.WriteString(p.Render(termui.Warn, p.Wrap("the daemon is not running: only this host was inspected, not "+
			"the network between the nodes", "")) + "\n")
	}
	var passed []string
	all := slices.DeleteFunc(slices.Clone(r.Findings), func(f doctor.Finding) bool { return f.AliasOf != "" })
	shown := slices.DeleteFunc(slices.Clone(all), r.IsExplained)
	for _, f := range mergeDoctorFindings(shown) {
		if f.Severity == doctor.OK {
			passed = append(passed, doctorFindingLine(f))
			continue
		}
		severity := strings.ToUpper(f.Severity.String())
		line := p.Wrap(severity+"  "+doctorFindingLine(f), "  ")
		p.WriteString("\n" + strings.Replace(line, severity, p.Render(doctorSeverityStyle(f.Severity), severity), 1) + "\n")
		for _, part := range []struct{ name, text string }{{"impact", f.Impact}, {"fix", f.Advice}} {
			if part.text != "" {
				p.HangingLine("    ", "  %s: %s", part.name, part.text)
			}
		}
	}
	if hidden := len(all) - len(shown); hidden > 0 {
		p.WriteString("\n")
		p.Line("these findings explain %d more, which --json lists", hidden)
	}
	if len(passed) > 0 {
		p.WriteString("\n" + p.Render(termui.Good, "passed:") + "\n")
		for _, line := range passed {
			p.HangingLine("    ", "  %s", line)
		}
	}
	p.WriteString("\n")
	switch {
	case r.Broken > 0:
		p.StyledLine(termui.Bad, "%s would break a failover", humanize.Count(r.Broken, "finding"))
	case r.Warnings > 0:
		p.StyledLine(termui.Warn, "no findings that would break a failover; %s", humanize.Count(r.Warnings, "warning"))
	default:
		p.StyledLine(termui.Good, "no findings that would break a failover")
	}
}

// mergeDoctorFindings combines findings that differ only in their node into one finding that lists
// all of those nodes.
func mergeDoctorFindings(all []doctor.Finding) []doctor.Finding {
	var out []doctor.Finding
	type paragraph struct {
		severity                       doctor.Severity
		id, to, iface, message, advice string
	}
	indexByFinding := map[paragraph]int{}
	for _, f := range all {
		key := paragraph{f.Severity, f.ID, f.To, f.Interface, f.Message, f.Advice}
		i, known := indexByFinding[key]
		if !known || f.Node == "" || f.To != "" {
			indexByFinding[key] = len(out)
			out = append(out, f)
			continue
		}
		out[i].Node += ", " + f.Node
	}
	return out
}

// doctorFindingLine formats a finding as one line, without its explanation and suggested fix.
func doctorFindingLine(f doctor.Finding) string {
	where := f.Node + humanize.Prefixed(" → ", f.To) + humanize.Parenthesize(f.Interface)
	return f.ID + humanize.Prefixed("  ", where) + ": " + f.Message
}

func doctorSeverityStyle(s doctor.Severity) termui.Style {
	switch s {
	case doctor.Broken:
		return termui.Bad
	case doctor.Warning:
		return termui.Warn
	}
	return termui.Dim
}
