// Package text writes the findings of the doctor for people.
package text

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/term"
	"github.com/quorate/quorate/internal/words"
)

// Write writes a report. First it explains each problem, and then it has a line for each check that found nothing wrong.
func Write(p *term.Page, r doctor.Report) {
	asked, answered := len(r.Nodes), 0
	for _, n := range r.Nodes {
		if n.Answered {
			answered++
		}
	}
	fmt.Fprintf(p, "cluster: %s  asked by: %s  %d of %s answered  in %.0f ms\n", cmp.Or(r.Cluster, "none"), r.Node,
		answered, words.Count(asked, "node"), r.TookMS)
	if !r.Daemon {
		p.WriteString(p.Paint(term.Warn, p.Wrap("no daemon runs here: these are this host's own facts, and nothing "+
			"between nodes was looked at", "")) + "\n")
	}
	var well []string
	for _, f := range gathered(r.Findings) {
		if f.AliasOf != "" {
			continue
		}
		if f.Severity == doctor.OK {
			well = append(well, findingLine(f))
			continue
		}
		severity := strings.ToUpper(f.Severity.String())
		line := p.Wrap(severity+"  "+findingLine(f), "  ")
		p.WriteString("\n" + strings.Replace(line, severity, p.Paint(severityPaint(f.Severity), severity), 1) + "\n")
		for _, part := range []struct{ name, text string }{{"why", f.Why}, {"mend", f.Mend}} {
			if part.text != "" {
				p.Indented("    ", "  %s: %s", part.name, part.text)
			}
		}
	}
	if len(well) > 0 {
		p.WriteString("\n" + p.Paint(term.Good, "well:") + "\n")
		for _, line := range well {
			p.Indented("    ", "  %s", line)
		}
	}
	p.WriteString("\n")
	switch {
	case r.Broken > 0:
		p.Say(term.Bad, "%s would break a failover", words.Count(r.Broken, "finding"))
	case r.Warnings > 0:
		p.Say(term.Warn, "nothing was found that would break a failover; %s", words.Count(r.Warnings, "warning"))
	default:
		p.Say(term.Good, "nothing was found that would break a failover")
	}
}

// gathered joins findings that say the same about several nodes.
func gathered(all []doctor.Finding) []doctor.Finding {
	var out []doctor.Finding
	at := map[doctor.Finding]int{}
	for _, f := range all {
		same := f
		same.Node = ""
		i, known := at[same]
		if !known || f.Node == "" || f.To != "" {
			at[same] = len(out)
			out = append(out, f)
			continue
		}
		out[i].Node += ", " + f.Node
	}
	return out
}

// findingLine returns a finding in one line, without its reason and advice.
func findingLine(f doctor.Finding) string {
	where := f.Node + words.With(" → ", f.To) + words.Aside(f.Device)
	return f.ID + words.With("  ", where) + ": " + f.What
}

func severityPaint(s doctor.Severity) term.Paint {
	switch s {
	case doctor.Broken:
		return term.Bad
	case doctor.Warning:
		return term.Warn
	}
	return term.Dim
}
