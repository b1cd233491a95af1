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

// DaemonDownFinding returns the finding for a daemon that does not respond, with the likely cause
// and a suggested fix. requestErr is the error from the failed request. mayBeRunning is true if the
// daemon may be hung rather than stopped.
func DaemonDownFinding(requestErr error, mayBeRunning bool, h stale.Report) diagnose.Finding {
	f := diagnose.Finding{ID: "daemon", Grade: diagnose.Outage, Message: requestErr.Error(), Advice: "systemctl start quorate, then look again; " +
		"journalctl -u quorate says why it ended"}
	if mayBeRunning {
		f.Advice = "journalctl -u quorate; if it stays so: systemctl restart quorate. What it held is shut by the kernel when the lease ends"
		return f
	}
	exposed := func(l stale.Address) bool { return l.Interface != "" && l.Fence != "shut" && !l.Foreign }
	a, foreign := slicesx.Find(h.Addresses, func(l stale.Address) bool { return l.Foreign })
	switch {
	case h.StartError != "":
		f.Message = "the daemon does not run, and cannot start: " + h.StartError
		f.Advice = "correct that; then systemctl start quorate"
	case foreign:
		f.Message = fmt.Sprintf("the daemon does not run, and another program has %s on %s of this host", a.Address, a.Interface)
		f.Advice = "if that is keepalived, systemctl stop keepalived before systemctl start quorate"
	case h.ExitError != "":
		f.Message = "the daemon does not run: it ended with: " + h.ExitError
		f.Advice = "correct that; then systemctl start quorate"
	}
	if slices.ContainsFunc(h.Addresses, exposed) {
		f.Advice = "quorate release takes off what is left; then systemctl start quorate"
	}
	return f
}

// WriteReport renders the finding, followed by the stale state that the daemon left on this host.
func WriteReport(p *termui.Page, f diagnose.Finding, h stale.Report) {
	statustext.WriteFinding(p, f.Grade, strings.ToUpper(f.Grade.String())+": "+f.Message, f.Advice)
	if h.Node != "" {
		p.Line("node %s of %s, by %s", h.Node, cmp.Or(humanize.Prefixed("cluster ", h.Cluster), "no cluster"), h.Config)
	}
	p.WriteString("\n")
	for _, u := range h.Unknown {
		p.Line("not known: %s", u)
	}
	rows := termui.NewTable("LEFT ON THIS HOST", "DEVICE", "FENCE", "EXPIRES", "OWNER REACHED")
	for _, a := range h.Addresses {
		if a.Foreign {
			p.StyledLine(termui.Warn, "%s on %s is not left over: another program, such as keepalived, or this host's own configuration has it there", a.Address, a.Interface)
			continue
		}
		rows = append(rows, addressRow(a))
	}
	switch {
	case len(rows) > 1:
		p.AddTable(rows)
	case len(h.Unknown) == 0:
		p.WriteString("nothing of it is left on this host: no address, no fence\n")
	}
}
