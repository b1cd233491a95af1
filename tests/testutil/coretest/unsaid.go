package coretest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/doctor/diagnose"
)

// Unsaid returns the errors that a step has told the log and not the status. An error is for a person to mend, and people look at the
// status first. If the error names a group, a finding about that group is wanted.
func ErrorsMissingFromStatus(effects []core.Effect, status func() core.Status) (out []string) {
	for _, l := range Effects[core.Log](effects) {
		if l.Level != core.Error {
			continue
		}
		subject := l.Text
		if i := slices.Index(l.Args, any("group")); i >= 0 {
			subject = fmt.Sprint(l.Args[i+1])
		}
		s := status()
		if s.State == core.NodeRemoved || s.State == core.NodeSuperseded { // the daemon adds what to do
			continue
		}
		s.Starting = false // otherwise it is named two seconds later
		found := diagnose.Findings(s)
		if !slices.ContainsFunc(found, func(f diagnose.Finding) bool { return strings.Contains(f.Message, subject) }) {
			out = append(out, fmt.Sprintf("the log says %q %v as an error, and the status names no problem of %s: %v", l.Text, l.Args, subject, found))
		}
	}
	return out
}
