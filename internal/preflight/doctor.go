package preflight

// This file runs the tests of `quorate check` for `quorate doctor`.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/unitfile"
	"github.com/quorate/quorate/internal/util/humanize"
)

// Limits that keep a node's reply small, however many groups have the same problem.
const (
	maxFindingsPerKind = 10
	maxTextSize        = 600 // bytes
)

// ExamineRunning examines the host of a daemon that was started with cfg: the groups that are active,
// the file as it is now, and the next boot. st is the cluster's state, or nil if the node has no cluster.
func ExamineRunning(cfg *config.Config, st *fsm.State) doctor.Preflight {
	active := *cfg
	if st != nil {
		active.Document = st.Document
	}
	file := Result{File: cfg.Path()}
	file.examineAgain(active.Address)
	if st != nil {
		file.CompareWithCluster(func(string) (*fsm.State, error) { return st, nil })
	}
	boot := examineBoot(os.DirFS("/"), cmp.Or(unitfile.Own(), unitfile.Daemon), active.Document)
	permissions := examinePermissions(thisProcess(), &active)
	return summarize(slices.Concat(mergeWithActive(file.Findings, &active), boot, permissions))
}

// ExamineStopped examines cfg on a host whose daemon is not running.
func ExamineStopped(ctx context.Context, cfg *config.Config) doctor.Preflight {
	file := Result{File: cfg.Path()}
	file.checkSettings(cfg)
	_, err := file.checkNode(cfg)
	file.warnIfIncomplete(err)
	if file.OK {
		file.checkWitness(ctx, cfg)
	}
	for i, f := range file.Findings {
		if f.IsError && !file.Starts {
			file.Findings[i].Severity = finding.Broken
		}
	}
	permissions := examinePermissions(findDaemon(cfg.Socket), cfg)
	return summarize(append(mergeWithActive(file.Findings, cfg), permissions...))
}

// DescribeInvalid returns the findings for the errors of a file that the user has read. Unlike the
// findings that a daemon sends, they show all that `quorate check` would.
func DescribeInvalid(errs config.Errors) (out doctor.Preflight) {
	for _, e := range errs {
		f := shortFinding(finding.Config, finding.Broken, *e)
		out.Findings = append(out.Findings, diagnose.EncodePreflight(f))
	}
	return out
}

// examineAgain reads and examines the file of a daemon that runs at the given address.
func (r *Result) examineAgain(address netip.AddrPort) {
	if info, err := os.Stat(r.File); err == nil && !info.Mode().IsRegular() {
		r.warnIfIncomplete(errors.New("only a regular file can be read again"))
		return
	}
	cfg, err := config.LoadAllowingUnknownAddress(r.File)
	if err == nil && !cfg.Address.IsValid() && !cfg.AllowsAddress(address) {
		cfg, err = config.Load(r.File) // peers lacks this node, so the file is at fault, and not the host
	}
	if err != nil {
		r.addErrors(finding.Config, splitErrors(err)...)
		return
	}
	r.checkSettings(cfg)
	_, err = r.checkNode(cfg)
	r.warnIfIncomplete(err)
}

func (r *Result) warnIfIncomplete(err error) {
	if err != nil {
		r.warnf(finding.Unknown, "not checked: %v", err)
	}
}

// mergeWithActive returns the findings about the active groups, followed by the other findings about
// the file. The groups in a node's file can be outdated or not applied yet, so a problem that only
// they have is a note.
func mergeWithActive(ofFile []Finding, active *config.Config) (all []Finding) {
	type key struct {
		id          finding.ID
		path, value string
	}
	isActive := map[key]bool{}
	for _, f := range examineActive(active) {
		isActive[key{f.ID, f.Detail.Path, f.Detail.Value}] = true
		f.Detail.File = "" // the cluster configuration has no position in this node's file
		all = append(all, f)
	}
	for _, f := range ofFile {
		if isActive[key{f.ID, f.Detail.Path, f.Detail.Value}] {
			continue
		}
		if f.isAboutGroups() {
			f.Severity = finding.Note
		}
		all = append(all, f)
	}
	return all
}

// examineActive returns the findings about the groups that the node may hold.
func examineActive(cfg *config.Config) []Finding {
	var r Result
	links, err := Links(cfg.Document)
	if err != nil {
		r.warnIfIncomplete(err)
		return r.Findings
	}
	own := *cfg
	own.Document = installed.UsedBy(cfg.Node, cfg.Document)
	r.checkGroups(&own, config.WithoutVIPs(cfg.Document, links))
	return slices.DeleteFunc(r.Findings, func(f Finding) bool { return !f.isAboutGroups() && f.ID != finding.Unknown })
}

// summarize converts findings to the form in which they leave the host. The doctor's report goes into
// support bundles, and to users who may not read the file.
func summarize(all []Finding) (out doctor.Preflight) {
	type kind struct {
		id       finding.ID
		severity finding.Severity
	}
	total := map[kind]int{}
	for _, f := range all {
		total[kind{f.ID, f.Severity}]++
	}
	seen := map[kind]int{}
	for _, f := range all {
		k := kind{f.ID, f.Severity}
		seen[k]++
		if seen[k] > maxFindingsPerKind {
			continue
		}
		converted := shortFinding(f.ID, f.Severity, *config.RedactError(f.Detail))
		if f.ID == finding.Program && strings.HasPrefix(f.Detail.Path, "checks.") {
			converted.Code = doctor.CodeCheckProgram
		}
		if f.isAboutGroups() && f.Severity == finding.Note {
			converted.Message += " (not in use on the node)"
		}
		if omitted := total[k] - maxFindingsPerKind; omitted > 0 && seen[k] == maxFindingsPerKind {
			converted.Message += describeOmitted(omitted)
		}
		out.Findings = append(out.Findings, diagnose.EncodePreflight(converted))
	}
	return out
}

// describeOmitted returns the end of the last message in a list that was cut short by n findings.
func describeOmitted(n int) string {
	return fmt.Sprintf(" (and at least %s)", humanize.Count(n, "similar finding"))
}

// shortFinding returns a finding whose message and advice are those of e, limited in size.
func shortFinding(id finding.ID, severity finding.Severity, e config.Error) diagnose.Finding {
	advice := e.Hint
	e.Hint = ""
	return diagnose.Finding{ID: id, Severity: severity, Message: truncate(e.Error()), Advice: truncate(advice)}
}

func truncate(text string) string {
	if len(text) <= maxTextSize {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextSize], "") + "…"
}
