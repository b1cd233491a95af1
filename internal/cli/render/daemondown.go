package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// DaemonDownFinding returns the finding for a daemon that does not respond, with the likely cause
// and a suggested fix. requestErr is the error from the failed request. mayBeRunning is true if the
// daemon may be hung rather than stopped.
func DaemonDownFinding(requestErr error, mayBeRunning bool, h stale.Report) diagnose.Finding {
	daemon := initsys.Daemon
	f := diagnose.Finding{
		ID:       finding.Daemon,
		Code:     nodestatus.Code(finding.Daemon),
		Severity: finding.Outage,
		Message:  requestErr.Error(),
		Advice:   daemon.Enable() + "; to find out why it stopped, see " + daemon.Log(),
	}
	if mayBeRunning {
		f.Advice = "see " + daemon.Log() + "; if it stays unresponsive, " + daemon.Restart() + ". The kernel " +
			"blocks its VIPs when the lease expires"
		return f
	}
	exposed := func(a stale.Address) bool { return a.Interface != "" && a.Fence != "shut" && !a.Foreign }
	a, foreign := slicesx.Find(h.Addresses, func(a stale.Address) bool { return a.Foreign })
	switch {
	case h.StartError != "":
		f.Message = "the daemon is not running and cannot start: " + h.StartError
		f.Advice = "correct the error, then " + daemon.Enable()
	case foreign:
		f.Message = fmt.Sprintf("the daemon is not running, and another program holds %s on %s", a.Address, a.Interface)
		f.Message += humanize.Prefixed("; the daemon exited with: ", h.ExitError)
		f.Advice = "if that program is keepalived, " + initsys.StopKeepalivedVRRP() + ", then " + daemon.Enable()
	case h.ExitError != "":
		f.Message = "the daemon is not running; it exited with: " + h.ExitError
		f.Advice = "correct the error, then " + daemon.Enable()
	}
	if slices.ContainsFunc(h.Addresses, exposed) {
		f.Advice = "run `quorate release` to remove the stale addresses, then " + daemon.Enable()
	}
	return f
}

// WriteDaemonDown renders the finding, followed by the stale state that the daemon left on this
// host.
func WriteDaemonDown(p *termui.Page, f diagnose.Finding, h stale.Report) {
	verdict := f.Severity.Verdict()
	writeFinding(p, verdict, strings.ToUpper(verdict.String())+": "+diagnose.WithID(f.Message, f.ID), f.Advice)
	if h.Node != "" {
		p.Line("node %s of %s, according to %s",
			h.Node, cmp.Or(humanize.Prefixed("cluster ", h.Cluster), "no cluster"), h.Config)
	}
	p.WriteString("\n")
	for _, u := range h.Unknown {
		p.Line("unknown: %s", u)
	}
	rows := termui.NewTable("STALE ADDRESS", "INTERFACE", "FENCE", "EXPIRES", "OWNER REACHABLE")
	for _, a := range h.Addresses {
		if a.Foreign {
			p.StyledLine(termui.Warn, "%s on %s was not added by quorate: it comes from another program, such as "+
				"keepalived, or from this host's network configuration", a.Address, a.Interface)
			continue
		}
		rows = append(rows, staleAddressRow(a))
	}
	switch {
	case len(rows) > 1:
		p.AddTable(rows)
	case len(h.Unknown) == 0:
		p.WriteString("no stale addresses or fence on this host\n")
	}
}

// staleAddressRow returns the table row for an address that the daemon left behind: its interface,
// whether the fence blocks it, when it expires, and when this host will be able to reach the VIP's
// new owner.
func staleAddressRow(a stale.Address) []termui.Cell {
	fenceCell := termui.Good.Cell(a.Fence)
	switch {
	case a.Fence == "open":
		fenceCell = termui.Warn.Cell("open for " + humanize.PreciseDuration(a.FenceMS))
	case a.Fence == "none" && a.Interface != "":
		fenceCell.Style = termui.Bad
	}
	expires := "-"
	switch {
	case a.ExpiresMS > 0:
		expires = "in " + humanize.FromMillis(a.ExpiresMS).Round(time.Second).String()
	case a.Interface != "":
		expires = "never"
	}
	reached := termui.Cell{Text: "yes"}
	switch {
	case a.ReachedMS > 0:
		reached.Text = "in " + humanize.FromMillis(a.ReachedMS).Round(time.Second).String()
	case a.ReachedMS < 0:
		reached = termui.Warn.Cell("after quorate release")
	}
	return termui.Row(a.Address, cmp.Or(a.Interface, "-"), fenceCell, expires, reached)
}
