package text

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/leftovers"
	"github.com/quorate/quorate/internal/lists"
	"github.com/quorate/quorate/internal/term"
	"github.com/quorate/quorate/internal/verdict"
	"github.com/quorate/quorate/internal/verdict/text"
	"github.com/quorate/quorate/internal/words"
)

// Finding says how bad it is that the daemon does not answer, and what to do. The daemon may run all the same.
func Finding(asked error, runs bool, h leftovers.Report) verdict.Finding {
	f := verdict.Finding{ID: "daemon", Grade: verdict.Outage, What: asked.Error(), Do: "systemctl start quorate, then look again; " +
		"journalctl -u quorate says why it ended"}
	if runs {
		f.Do = "journalctl -u quorate; if it stays so: systemctl restart quorate. What it held is shut by the kernel when the lease ends"
		return f
	}
	exposed := func(l leftovers.Address) bool { return l.Device != "" && l.Fence != "shut" && !l.Foreign }
	a, foreign := lists.Find(h.Addresses, func(l leftovers.Address) bool { return l.Foreign })
	switch {
	case h.Wrong != "":
		f.What = "the daemon does not run, and cannot start: " + h.Wrong
		f.Do = "correct that; then systemctl start quorate"
	case foreign:
		f.What = fmt.Sprintf("the daemon does not run, and another program has %s on %s of this host", a.Address, a.Device)
		f.Do = "if that is keepalived, systemctl stop keepalived before systemctl start quorate"
	case h.Ended != "":
		f.What = "the daemon does not run: it ended with: " + h.Ended
		f.Do = "correct that; then systemctl start quorate"
	}
	if slices.ContainsFunc(h.Addresses, exposed) {
		f.Do = "quorate release takes off what is left; then systemctl start quorate"
	}
	return f
}

// Report writes the finding, and what the daemon left on this host.
func Report(p *term.Page, f verdict.Finding, h leftovers.Report) {
	text.Graded(p, f.Grade, strings.ToUpper(f.Grade.String())+": "+f.What, f.Do)
	if h.Node != "" {
		p.Line("node %s of %s, by %s", h.Node, cmp.Or(words.With("cluster ", h.Cluster), "no cluster"), h.Config)
	}
	p.WriteString("\n")
	for _, u := range h.Unknown {
		p.Line("not known: %s", u)
	}
	rows := term.Columns("LEFT ON THIS HOST", "DEVICE", "FENCE", "EXPIRES", "OWNER REACHED")
	for _, a := range h.Addresses {
		if a.Foreign {
			p.Say(term.Warn, "%s on %s is not left over: another program, such as keepalived, or this host's own configuration has it there", a.Address, a.Device)
			continue
		}
		rows = append(rows, row(a))
	}
	switch {
	case len(rows) > 1:
		p.Rows(rows)
	case len(h.Unknown) == 0:
		p.WriteString("nothing of it is left on this host: no address, no fence\n")
	}
}
