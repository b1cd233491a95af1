package staletext

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/cli/statustext"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

// Finding says how bad it is that the daemon does not answer, and what to do. The daemon may run all the same.
func Finding(asked error, runs bool, h stale.Report) diagnose.Finding {
	f := diagnose.Finding{ID: "daemon", Grade: diagnose.Outage, What: asked.Error(), Do: "systemctl start quorate, then look again; " +
		"journalctl -u quorate says why it ended"}
	if runs {
		f.Do = "journalctl -u quorate; if it stays so: systemctl restart quorate. What it held is shut by the kernel when the lease ends"
		return f
	}
	exposed := func(l stale.Address) bool { return l.Device != "" && l.Fence != "shut" && !l.Foreign }
	a, foreign := slicesx.Find(h.Addresses, func(l stale.Address) bool { return l.Foreign })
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
func Report(p *termui.Page, f diagnose.Finding, h stale.Report) {
	statustext.Graded(p, f.Grade, strings.ToUpper(f.Grade.String())+": "+f.What, f.Do)
	if h.Node != "" {
		p.Line("node %s of %s, by %s", h.Node, cmp.Or(humanize.With("cluster ", h.Cluster), "no cluster"), h.Config)
	}
	p.WriteString("\n")
	for _, u := range h.Unknown {
		p.Line("not known: %s", u)
	}
	rows := termui.Columns("LEFT ON THIS HOST", "DEVICE", "FENCE", "EXPIRES", "OWNER REACHED")
	for _, a := range h.Addresses {
		if a.Foreign {
			p.Say(termui.Warn, "%s on %s is not left over: another program, such as keepalived, or this host's own configuration has it there", a.Address, a.Device)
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
