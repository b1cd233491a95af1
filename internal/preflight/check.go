// Package preflight validates a configuration file against the host that will run it: its
// interfaces, routes, keys and kernel support for the fence. It implements the tests of
// `quorate check`, the same tests for `quorate doctor`, and the checks at daemon startup.
package preflight

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"slices"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A Result is the outcome of Check.
type Result struct {
	File string
	// OK means that the daemon would start on this host and serve everything in the file.
	OK bool
	// Valid means that the file has no errors, but that this machine is not one of its nodes.
	Valid bool
	// Starts means that the daemon would start, even if it had to skip the items that have errors.
	Starts bool
	// Notes lists the checks that were skipped, and how ambiguous values were interpreted.
	Notes    []string
	Findings []Finding

	Config *config.Config // nil unless OK or Valid is true
	// Links are the host's interfaces without the VIPs. Links is nil unless OK is true.
	Links         []config.Link
	FenceAttached string // tcx or clsact; empty if that could not be determined
	Witness       WitnessLatency

	quotingNotes []string // those of Notes that quote the file
}

// Check validates a configuration file. If file is "-", the configuration is read from in. Problems
// with the file are returned in the result. The error is non-nil only if the check itself could not
// be carried out.
func Check(ctx context.Context, in io.Reader, file string) (Result, error) {
	r := Result{File: file}
	if file == "-" {
		r.File = "standard input"
	}
	text, err := config.ReadFile(in, "configuration", file, config.MaxFile)
	if err != nil {
		return r, err
	}
	links, err := Links(fsm.Document{})
	if err != nil {
		return r, err
	}
	cfg, err := config.Host{
		Name:              os.Hostname,
		Addresses:         config.HostAddresses,
		PreviousAddresses: config.PreviousAddresses,
		IsNonMember:       func(cfg *config.Config) bool { return notANodeReason(cfg, links) != "" },

		AllowUnknownAddress: true,
	}.Parse(r.File, text)
	if err != nil {
		r.addErrors(finding.Config, splitErrors(err)...)
		return r, nil
	}
	r.checkSettings(cfg)
	if reason := notANodeReason(cfg, links); reason != "" {
		r.Notes = append([]string{reason}, r.Notes...)
		r.addErrors(finding.Config, splitErrors(config.CheckLimits(cfg))...)
		r.Valid = r.errorCount() == 0
		if r.Valid {
			r.Config = cfg
		}
		return r, nil
	}
	links, err = r.checkNode(cfg)
	r.checkPermissions(findDaemon(cfg.Socket), cfg, file)
	if r.OK {
		// The doctor's probes cover these three, under the same ids. Other tests belong in checkNode.
		r.checkFence(cfg)
		r.checkHostSettings(cfg, links)
		r.checkWitness(ctx, cfg)
	}
	return r, err
}

// checkSettings adds the notes and warnings that do not depend on the host.
func (r *Result) checkSettings(cfg *config.Config) {
	r.Notes = slices.Clone(cfg.Taken)
	r.quotingNotes = cfg.Taken
	// A large cluster is no fault, unlike a pair without a witness, for which cfg has a warning.
	if p, found := config.BootstrapProblem(cfg); found && len(cfg.Peers) > 2 {
		r.Notes = append(r.Notes, "this file is only for a cluster that already exists: "+p.Text)
	}
	r.addWarnings(finding.ConfigWarning, cfg.WarningDetails()...)
	r.warnProblems(finding.ConfigWarning, cfg, config.IneffectiveWeights(cfg.Document, cfg.Election, len(cfg.Peers))...)
}

// checkNode validates cfg against this host, for both `quorate check` and `quorate doctor`. It returns
// the host's interfaces without keepalived's VIPs and its own interfaces.
func (r *Result) checkNode(cfg *config.Config) ([]config.Link, error) {
	present, err := listLinks()
	if err != nil {
		return nil, err
	}
	links, err := r.linksAfterCutOver(cfg, present)
	if err != nil {
		return nil, err
	}
	r.checkGroups(cfg, links)
	n := r.errorCount()
	if cfg.Election == config.ElectRaft {
		r.addErrors(finding.Config, splitErrors(checkFIPSMode(cfg))...)
		r.checkKeys(cfg)
		r.checkContainer(cfg)
		r.warnProblems(finding.SecondNetwork, cfg, config.SecondNetworkWarnings(cfg, links)...)
	}
	r.Starts = r.errorCount() == n && selectStartupCheck(r.File, cfg)(cfg, present) == nil
	r.OK = r.errorCount() == 0
	if r.OK {
		r.Config = cfg
		r.Links = config.WithoutVIPs(cfg.Document, links)
	}
	return links, nil
}

// checkGroups validates the addresses, groups, health checks and hooks of cfg against this host. All
// errors at one key get the same ID, which depends on the validators that object to that key.
func (r *Result) checkGroups(cfg *config.Config, links []config.Link) {
	idByKey := map[string]finding.ID{"http": finding.Config}
	for _, e := range splitErrors(config.CheckLimits(cfg)) {
		idByKey[e.Path] = finding.Config
	}
	for _, e := range splitErrors(config.CheckNode(cfg, links)) {
		idByKey[e.Path] = finding.ByHand
	}
	idByKey["address"] = finding.AddressGone
	for _, e := range splitErrors(config.CheckHost(cfg, links)) {
		r.addErrors(cmp.Or(idByKey[e.Path], finding.HostMismatch), e)
	}
	r.checkRouting(cfg, links)
	r.checkPrograms(cfg)
	r.checkOtherFences(cfg)
}

// checkFence records how the fence would be attached on this host. It adds an error if the kernel rejects
// the fence, and warns if attaching would fail. It does nothing if the current user lacks the privileges to
// find out.
func (r *Result) checkFence(cfg *config.Config) {
	if cfg.Election != config.ElectRaft || cfg.Fence != config.BPF {
		return
	}
	kind, err := fence.DetectAttachMode()
	if kind == 0 {
		return
	}
	r.FenceAttached = kind.String()
	if err != nil && cfg.Role == fsm.Member {
		r.warnf(finding.Fence, "fence: this node could not hold any VIP: %v", err)
	}
	if host.IsFenceLocked(cfg.Cluster) {
		return // a running daemon has loaded the fence
	}
	if err := fence.TryLoad(kind); err != nil {
		r.addErrors(finding.Fence, &config.Error{File: r.File, Path: "fence", Text: err.Error()})
		r.OK = false
		r.Starts = false
	}
}

// checkOtherFences warns if another cluster's fence on this host blocks one of this cluster's VIPs.
func (r *Result) checkOtherFences(cfg *config.Config) {
	if cfg.Election != config.ElectRaft || cfg.Fence != config.BPF || cfg.Role != fsm.Member {
		return
	}
	// If other clusters' fences cannot be read, skip the duplicate VIP warning below.
	others, _ := fence.OtherFences(host.FenceTag(cfg.Cluster))
	for _, a := range cfg.Document.Addrs() {
		if slices.ContainsFunc(others, func(o fence.OtherFence) bool { return slices.Contains(o.Guarded, a) }) {
			r.warnf(finding.OtherFence, "%s", host.DuplicateVIPMessage(a))
			// One warning is enough; after a cluster rename, every VIP would be reported as a
			// duplicate.
			return
		}
	}
}

// checkHostSettings warns about settings of this host that would keep clients from reaching a VIP.
func (r *Result) checkHostSettings(cfg *config.Config, links []config.Link) {
	if cfg.Role != fsm.Member {
		return
	}
	k, err := kernel.Open()
	if err != nil {
		return // the settings are unknown, so report nothing
	}
	defer k.Close()
	uses := collect.InterfaceUses(cfg.Document, func(g fsm.Group, a netip.Addr) string {
		return config.VIPInterface(g, a, links)
	})
	for _, s := range diagnose.BlockingSettings(&doctor.Facts{Interfaces: collect.DescribeInterfaces(k, uses, nil)}) {
		r.warnf(s.ID, "%s; %s", s.Description, s.Hint)
	}
}

// checkKeys validates the TLS files and the cluster key, which protect the traffic between nodes. A
// file that the current user may not read produces a warning instead of an error.
func (r *Result) checkKeys(cfg *config.Config) {
	if t := cfg.TLS; t != nil {
		if _, err := (peerlink.TLSFiles{CA: t.CA, Cert: t.Cert, Key: t.Key}).Credentials(); err != nil {
			r.addKeyError("tls", err)
		}
	}
	if _, err := peerlink.LoadKeys(cfg.KeyFile); err != nil {
		r.addKeyError("key_file", err)
	}
}

func (r *Result) addKeyError(path string, err error) {
	if errors.Is(err, fs.ErrPermission) {
		r.warnf(finding.Unknown, "%s: not checked: %v; run quorate check as the daemon's user", path, err)
		return
	}
	r.addErrors(finding.KeyFile, &config.Error{File: r.File, Path: path, Text: err.Error()})
}
