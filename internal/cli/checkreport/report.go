// Package checkreport is the output of `quorate check`, as JSON and as text: the findings of package
// preflight, and a plan of what the daemon will do with the file.
package checkreport

import (
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/preflight"
)

// A Report is the JSON output of `quorate check`.
type Report struct {
	// Whether the daemon would start on this host and serve everything in the file.
	OK bool `json:"ok"`
	// true if the file itself is valid but this machine is not one of its nodes; in that case ok is
	// false
	Valid bool `json:"valid,omitempty"`
	// Whether the daemon would start, even if it had to skip the items that have errors.
	Starts bool   `json:"starts"`
	File   string `json:"file"` // the file that was checked
	// The checks that were skipped and why, and how ambiguous values were interpreted.
	Notes []string `json:"notes,omitempty"`
	// Human-readable warnings about settings that work but may be unintended.
	Warnings []string      `json:"warnings"`
	Errors   config.Errors `json:"errors"` // all errors that were found
	// The errors and warnings with their ids; absent if there are none.
	Findings []findingJSON `json:"findings,omitempty"`
	// What the daemon will do; absent if there are errors, or if the output goes to the journal.
	Plan *Plan `json:"plan,omitempty"`
}

type findingJSON struct {
	ID      finding.ID `json:"id"`    // stable identifier; docs/findings.md lists all of them
	Level   string     `json:"level"` // error or warning
	Message string     `json:"what"`  // human-readable description, with the position and the fix
}

// New returns the report for the result of preflight.Check. disks affects only the failover times
// in the plan, and never the verdict.
func New(r preflight.Result, disks timing.Disks) Report {
	out := Report{
		OK:       r.OK,
		Valid:    r.Valid,
		Starts:   r.Starts,
		File:     r.File,
		Notes:    r.Notes,
		Warnings: []string{},
		Errors:   config.Errors{},
	}
	for _, f := range r.Findings {
		out.Findings = append(out.Findings, encodeFinding(f))
		if f.IsError {
			out.Errors = append(out.Errors, f.Detail)
		} else {
			out.Warnings = append(out.Warnings, f.Message)
		}
	}
	if r.OK || r.Valid {
		out.Plan = newPlan(r, disks)
	}
	return out
}

func encodeFinding(f preflight.Finding) findingJSON {
	level := "warning"
	if f.IsError {
		level = "error"
	}
	return findingJSON{ID: f.ID, Level: level, Message: f.Message}
}
