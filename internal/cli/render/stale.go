package render

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

// addressRow returns the table row for an address that the daemon left behind: its interface,
// whether the BPF fence blocks it, when it expires, and when this host will be able to reach the
// VIP's new owner.
func addressRow(a stale.Address) []termui.Cell {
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
