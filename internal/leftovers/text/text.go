// Package text writes what a dead daemon left on a host for people.
package text

import (
	"cmp"
	"time"

	"github.com/quorate/quorate/internal/leftovers"
	"github.com/quorate/quorate/internal/term"
	"github.com/quorate/quorate/internal/words"
)

// row is an address with its device, its fence, when it goes, and when this host reaches its owner.
func row(a leftovers.Address) []term.Cell {
	guard := term.Good.Cell(a.Fence)
	switch {
	case a.Fence == "open":
		guard = term.Warn.Cell("open for " + words.Exact(a.FenceMS))
	case a.Fence == "none" && a.Device != "":
		guard.Paint = term.Bad
	}
	expires := "-"
	switch {
	case a.ExpiresMS > 0:
		expires = "in " + words.Duration(a.ExpiresMS).Round(time.Second).String()
	case a.Device != "":
		expires = "never"
	}
	reached := term.Cell{Text: "yes"}
	switch {
	case a.ReachedMS > 0:
		reached.Text = "in " + words.Duration(a.ReachedMS).Round(time.Second).String()
	case a.ReachedMS < 0:
		reached = term.Warn.Cell("after quorate release")
	}
	return term.Row(a.Address, cmp.Or(a.Device, "-"), guard, expires, reached)
}
