package preflight

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A Finding is a finding about the configuration file, with its position in that file.
type Finding struct {
	diagnose.Finding
	// IsError means that the finding makes `quorate check` fail. That is independent of the severity:
	// an error in the file does not affect a running daemon, whereas a missing hook does.
	IsError bool
	Detail  *config.Error // the parts of the message
}

func newFinding(id finding.ID, e *config.Error) Finding {
	return Finding{Finding: diagnose.Finding{ID: id, Severity: severityOf(id), Message: e.Error()}, Detail: e}
}

// severityOf returns the effect that a finding has on a failover while the daemon is running.
func severityOf(id finding.ID) finding.Severity {
	switch id {
	case finding.ConfigWarning, finding.Keepalived, finding.Unknown:
		return finding.Note
	case finding.HostMismatch, finding.OtherFence, finding.Program:
		return finding.Broken
	}
	return finding.Warning
}

// isAboutGroups reports whether f matters only while the cluster uses the group, health check or hook
// concerned.
func (f Finding) isAboutGroups() bool {
	switch f.ID {
	case finding.HostMismatch, finding.OtherFence, finding.Program, finding.Script:
		return true
	}
	return false
}

func (r *Result) addErrors(id finding.ID, all ...*config.Error) {
	for _, e := range all {
		f := newFinding(id, e)
		f.IsError = true
		r.Findings = append(r.Findings, f)
	}
}

func (r *Result) addWarnings(id finding.ID, all ...*config.Error) {
	for _, e := range all {
		r.Findings = append(r.Findings, newFinding(id, e))
	}
}

// WithoutSecrets returns r for a reader who may not see the file. It omits the notes on how
// values were interpreted, which quote them in full.
func (r Result) WithoutSecrets() Result {
	r.Notes = slicesx.Difference(r.Notes, r.quotingNotes)
	r.Findings = slicesx.Map(r.Findings, func(f Finding) Finding {
		f.Detail = config.RedactError(f.Detail)
		f.Message = f.Detail.Error()
		return f
	})
	return r
}

func (r *Result) errorCount() (n int) {
	for _, f := range r.Findings {
		if f.IsError {
			n++
		}
	}
	return n
}

// warnf adds a warning that applies to the file as a whole.
func (r *Result) warnf(id finding.ID, format string, args ...any) {
	r.addWarnings(id, &config.Error{File: r.File, Text: fmt.Sprintf(format, args...)})
}

// warnProblems adds a warning for each problem, with its position in the file.
func (r *Result) warnProblems(id finding.ID, cfg *config.Config, problems ...config.Problem) {
	for _, p := range problems {
		r.addWarnings(id, cfg.ErrorFor(p))
	}
}

// splitErrors returns the individual errors in an error of package config, which may be nil.
func splitErrors(err error) config.Errors {
	all, ok := errors.AsType[config.Errors](err)
	if err != nil && !ok {
		return config.Errors{{Text: err.Error()}}
	}
	return all
}
