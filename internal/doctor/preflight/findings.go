package preflight

import (
	"errors"
	"fmt"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
)

// A Finding is an error or a warning with the id under which `quorate doctor` reports it too.
type Finding struct {
	ID string
	// IsError means that the finding makes `quorate check` fail.
	IsError bool
	Detail  *config.Error // the text, with its position in the file

	kind kind
}

// A kind is a class of findings.
type kind struct {
	id       string          // in the catalog of package diagnose
	severity doctor.Severity // the effect on a failover
	// ofGroups is true if the finding matters only while the cluster uses the group, health check or
	// hook concerned.
	ofGroups bool
}

var (
	kindConfig        = kind{id: "config", severity: doctor.Warning}
	kindConfigWarning = kind{id: "config-warning", severity: doctor.Note}
	kindAddressGone   = kind{id: "address-gone", severity: doctor.Warning}
	kindByHand        = kind{id: "by-hand", severity: doctor.Warning}
	kindFence         = kind{id: "fence", severity: doctor.Warning}
	kindKeepalived    = kind{id: "keepalived", severity: doctor.Note}
	kindKeyFile       = kind{id: "key-file", severity: doctor.Warning}
	kindNotApplied    = kind{id: "not-applied", severity: doctor.Warning}
	kindSecondNetwork = kind{id: "second-network", severity: doctor.Warning}
	kindUnknown       = kind{id: "unknown", severity: doctor.Note}
	kindWitness       = kind{id: "witness", severity: doctor.Warning}
	kindHostMismatch  = kind{id: "host-mismatch", severity: doctor.Broken, ofGroups: true}
	kindOtherFence    = kind{id: "other-fence", severity: doctor.Broken, ofGroups: true}
	kindProgram       = kind{id: "program", severity: doctor.Broken, ofGroups: true}
	kindScript        = kind{id: "script", severity: doctor.Warning, ofGroups: true}
)

func (r *Result) addErrors(k kind, all ...*config.Error) {
	for _, e := range all {
		r.Findings = append(r.Findings, Finding{ID: k.id, IsError: true, Detail: e, kind: k})
	}
}

func (r *Result) addWarnings(k kind, all ...*config.Error) {
	for _, e := range all {
		r.Findings = append(r.Findings, Finding{ID: k.id, Detail: e, kind: k})
	}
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
func (r *Result) warnf(k kind, format string, args ...any) {
	r.addWarnings(k, &config.Error{File: r.File, Text: fmt.Sprintf(format, args...)})
}

// warnProblems adds a warning for each problem, with its position in the file.
func (r *Result) warnProblems(k kind, cfg *config.Config, problems ...config.Problem) {
	for _, p := range problems {
		r.addWarnings(k, cfg.ErrorFor(p))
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
