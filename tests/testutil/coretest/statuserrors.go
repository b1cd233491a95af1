package coretest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
)

// ErrorsMissingFromStatus describes each error that the effects log but the status does not report.
// An error needs an operator's attention, and operators check the status first. If an error names a
// group, any finding about that group is accepted.
func ErrorsMissingFromStatus(effects []core.Effect, status func() nodestatus.Status) (out []string) {
	for _, l := range Effects[core.Log](effects) {
		if l.Level != core.Error {
			continue
		}
		subject := l.Text
		if i := slices.Index(l.Args, any("group")); i >= 0 {
			subject = fmt.Sprint(l.Args[i+1])
		}
		s := status()
		// The daemon adds the advice for these states.
		if s.State == nodestatus.NodeRemoved || s.State == nodestatus.NodeSuperseded {
			continue
		}
		s.Starting = false // findings are otherwise withheld for two seconds
		found := diagnose.Findings(s)
		if !slices.ContainsFunc(found, func(f diagnose.Finding) bool { return strings.Contains(f.Message, subject) }) {
			out = append(out, fmt.Sprintf("the core logged the error %q %v, but no status finding mentions %q, "+
				"want one; findings: %v", l.Text, l.Args, subject, found))
		}
	}
	return out
}
