package admin

import (
	"context"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/keepalived"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/vipctl/kernel"
)

// DiagnoseHost runs the doctor's checks on this host without a daemon, using cfg to decide which
// are relevant. The reason argument is the error from contacting the daemon.
func DiagnoseHost(ctx context.Context, cfg *config.Config, version string, reason error) (doctor.Report, error) {
	k, err := kernel.Open()
	if err != nil {
		return doctor.Report{}, err
	}
	defer k.Close()
	start := time.Now()
	f, opts := hostFacts(cfg, cfg.Document, version, k)
	opts.TryFence = true
	f.Host = collect.Gather(ctx, opts)
	f.Preflight = new(preflight.ExamineStopped(ctx, cfg))
	var keepalivedVIPs []string
	for _, a := range keepalived.RunningAddresses() {
		if slices.Contains(cfg.Document.Addrs(), a) {
			keepalivedVIPs = append(keepalivedVIPs, a.String())
		}
	}
	return diagnose.Examine(doctor.ProbeResult{
		Cluster:    cfg.Cluster,
		Node:       cfg.Node,
		TookMS:     election.Millis(time.Since(start)),
		NoDaemon:   reason.Error(),
		IsWaiting:  errors.Is(reason, api.ErrWaiting),
		ExitError:  stale.Inspect(cfg.Path(), "").ExitError,
		Keepalived: keepalivedVIPs,
		Answers:    []doctor.Reply{{Name: cfg.Node, Facts: f}},
	}), nil
}

// DiagnoseInvalidFile returns the doctor's report for a host whose daemon was not reached, and whose
// configuration file has the given errors.
func DiagnoseInvalidFile(errs config.Errors) doctor.Report {
	name, _ := os.Hostname() // the default node name; the file cannot supply another
	report := diagnose.Examine(doctor.ProbeResult{Node: name, InvalidFile: preflight.DescribeInvalid(errs)})
	report.Nodes = []doctor.NodeResult{{Name: name, Problem: "the configuration file is invalid"}}
	return report
}

// hostFacts returns the doctor's information about this host that is available without a cluster,
// and the options for collecting the rest.
func hostFacts(
	cfg *config.Config, doc fsm.Document, version string, k *kernel.Kernel,
) (*doctor.Facts, collect.Options) {
	f := &doctor.Facts{Name: cfg.Node, Version: version, Role: fsm.Member.String()}
	var opts collect.Options
	if cfg.Election != config.ElectVRRP {
		f.Role = cfg.Role.String()
		f.LeaseMS = election.Millis(cfg.Lease)
		f.RenewMS = election.Millis(cfg.Renew)
		opts = collect.Options{DataDir: cfg.DataDir, Fence: cfg.Fence.String()}
	}
	if cfg.Role != fsm.Witness {
		collect.AddInterfaces(f, doc, k)
	}
	return f, opts
}
