// Package preflight checks a configuration file on the host that is to run it. It says what is wrong
// with the file, and what the daemon will do with it.
package preflight

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"slices"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/collect"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/keepalived/running"
	"github.com/quorate/quorate/vipctl/fence"
)

// A Report is the outcome of a check.
type Report struct {
	OK bool `json:"ok"` // the daemon would start here with this file, and serve all of it
	// nothing is wrong with the file alone, and this machine is none of its nodes; then ok is false
	Valid    bool          `json:"valid,omitempty"`
	Starts   bool          `json:"starts"`          // the daemon runs with this file, but without what the errors name
	File     string        `json:"file"`            // the file that was checked
	Notes    []string      `json:"notes,omitempty"` // what was not checked, and why; and as what a value was taken
	Warnings []string      `json:"warnings"`        // what works but may not be meant, for people
	Errors   config.Errors `json:"errors"`          // everything that is wrong
	Plan     *Plan         `json:"plan,omitempty"`  // what the daemon will do; absent if there are errors
}

// Check checks a configuration file. The name - means the standard input. What is wrong with the file
// stands in the report. Check returns an error only if it could not do its work.
func Check(ctx context.Context, in io.Reader, file string) (Report, error) {
	r := Report{File: file, Warnings: []string{}, Errors: config.Errors{}}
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
	cfg, err := config.Host{Name: os.Hostname, Addresses: config.HostAddresses,
		IsNonMember: func(cfg *config.Config) bool { return notANodeReason(cfg, links) != "" }}.Parse(r.File, text)
	if err != nil {
		return r, r.addConfigErrors(err)
	}
	r.Notes, r.Warnings = cfg.Taken, append(r.Warnings, cfg.Warnings...)
	if reason := notANodeReason(cfg, links); reason != "" {
		r.Notes = append([]string{reason}, cfg.Taken...)
		if err := config.CheckLimits(cfg); err != nil {
			return r, r.addConfigErrors(err)
		}
		r.Valid, r.Plan = true, newPlan(cfg, nil)
		return r, nil
	}
	if links, err = Links(cfg.Document); err != nil {
		return r, err
	}
	present := links
	links = r.excludeKeepalivedVIPs(cfg, links)
	if err := r.addConfigErrors(config.CheckHost(cfg, links)); err != nil {
		return r, err
	}
	n := len(r.Errors)
	if cfg.Role == fsm.Member {
		for _, p := range installed.Missing(cfg.Document) {
			r.Warnings = append(r.Warnings, cfg.ErrorFor(p).Error())
		}
	}
	if cfg.Election == config.ElectRaft {
		r.checkKeys(cfg)
	}
	r.Starts = len(r.Errors) == n && selectStartupCheck(file, cfg)(cfg, present) == nil
	r.OK = len(r.Errors) == 0
	if r.OK {
		r.Plan = newPlan(cfg, config.WithoutVIPs(cfg.Document, links))
		r.checkFence(cfg)
		r.checkHostSettings(cfg, links)
		r.checkWitness(ctx, cfg)
	}
	return r, nil
}

// besideKeepalived returns the devices without the addresses that a running keepalived holds and that quorate is
// to take over. During a migration such addresses are no error, so it only adds a warning for each.
func (r *Report) excludeKeepalivedVIPs(cfg *config.Config, links []config.Link) []config.Link {
	keepalivedAddrs := running.Addresses()
	var held []netip.Addr
	serves := func(l config.Link, addr netip.Addr) bool {
		return slices.ContainsFunc(cfg.Document.Groups, func(g fsm.Group) bool {
			return slices.Contains(g.Addrs(), addr) && (!fsm.OneLink(addr) || config.VIPInterface(g, addr, links) == l.Name)
		})
	}
	for _, l := range links {
		for _, a := range l.Addresses {
			if addr := a.Prefix.Addr(); a.Permanent && !l.Loopback && slices.Contains(keepalivedAddrs, addr) && serves(l, addr) {
				held = append(held, addr)
				r.warnf("keepalived holds %s on %s of this host, and quorate does not start beside it. When its turn comes "+
					"(docs/migrate.md): systemctl disable --now keepalived && systemctl enable --now quorate", a.Prefix, l.Name)
			}
		}
	}
	return config.WithoutAddresses(links, func(a config.LinkAddress) bool { return slices.Contains(held, a.Prefix.Addr()) })
}

// fence adds to the plan how the fence would be attached on this host. It warns if that could not be done, and if the
// fence of another cluster's daemon guards an address of this one. It adds nothing if the user who runs the check may not
// find that out.
func (r *Report) checkFence(cfg *config.Config) {
	if cfg.Election != config.ElectRaft || cfg.Fence != config.BPF {
		return
	}
	kind, err := fence.Examine()
	if kind == 0 {
		return
	}
	r.Plan.FenceAttached = kind.String()
	if cfg.Role != fsm.Member {
		return
	}
	if err != nil {
		r.warnf("fence: the node would hold nothing: %v", err)
	}
	others, _ := fence.Others(host.FenceTag(cfg.Cluster)) // without them there is nothing to warn of
	for _, a := range cfg.Document.Addrs() {
		if slices.ContainsFunc(others, func(o fence.Other) bool { return slices.Contains(o.Guarded, a) }) {
			r.warnf("%s", host.DuplicateVIPMessage(a))
			return // one is enough if the cluster has got another name
		}
	}
}

// settings warns of this host's settings by which clients would get no answer.
func (r *Report) checkHostSettings(cfg *config.Config, links []config.Link) {
	if cfg.Role != fsm.Member {
		return
	}
	uses := collect.InterfaceUses(cfg.Document, func(g fsm.Group, a netip.Addr) string { return config.VIPInterface(g, a, links) })
	for _, s := range diagnose.BlockingSettings(&doctor.Facts{Interfaces: collect.DescribeInterfaces(uses, nil)}) {
		r.warnf("%s; %s", s.Description, s.Hint)
	}
}

// warn adds a warning about the file as a whole.
func (r *Report) warnf(format string, args ...any) {
	r.Warnings = append(r.Warnings, r.File+": "+fmt.Sprintf(format, args...))
}

// add adds the errors that are about the file to the report. It returns any other error.
func (r *Report) addConfigErrors(err error) error {
	all, ok := errors.AsType[config.Errors](err)
	if !ok {
		return err
	}
	r.Errors = append(r.Errors, all...)
	return nil
}

// keys checks the files with the keys that protect the nodes' traffic. If the user who runs the check
// may not read one of them, it adds a warning.
func (r *Report) checkKeys(cfg *config.Config) {
	if t := cfg.TLS; t != nil {
		if _, err := (peerlink.TLSFiles{CA: t.CA, Cert: t.Cert, Key: t.Key}).Credentials(); err != nil {
			r.addKeyError("tls", err)
		}
	}
	if _, err := peerlink.LoadKeys(cfg.KeyFile); err != nil {
		r.addKeyError("key_file", err)
	}
}

func (r *Report) addKeyError(path string, err error) {
	if errors.Is(err, fs.ErrPermission) {
		r.warnf("%s: not checked: %v; check as the daemon's user", path, err)
		return
	}
	r.Errors = append(r.Errors, &config.Error{File: r.File, Path: path, Text: err.Error()})
}
