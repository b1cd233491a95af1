// Package stale handles what a dead daemon left on this host: the addresses that it held, and the fence that guards them. It
// shows them and removes them.
package stale

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/internal/util/clock"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A Report is what is known of this host without its daemon.
type Report struct {
	Config     string    `json:"config"`            // the configuration file that was read; node, cluster and socket are from it
	Node       string    `json:"node,omitempty"`    // the node's name, by its file
	Cluster    string    `json:"cluster,omitempty"` // the cluster's name, by its file
	Socket     string    `json:"socket,omitempty"`  // the socket that does not answer
	Addresses  []Address `json:"addresses"`         // the virtual addresses that are on this host or in its fence
	Unknown    []string  `json:"unknown"`           // what could not be examined, and why
	ExitError  string    `json:"ended,omitempty"`   // the error with which the daemon ended last, if that is known
	StartError string    `json:"wrong,omitempty"`   // what keeps the daemon from starting, in the file or on this host
}

// An Address is a virtual address that the daemon left on this host.
type Address struct {
	Address   string  `json:"address"`            // with its prefix length if it is on the host
	Interface string  `json:"device,omitempty"`   // absent if it is on none
	Fence     string  `json:"fence"`              // open, shut or none
	FenceMS   float64 `json:"fence_ms,omitempty"` // the time until the fence shuts
	// the time until the kernel removes the address; absent if it never does
	ExpiresMS float64 `json:"expires_ms,omitempty"`
	// quorate has not left it there: another program or the host's own configuration has put it there
	Foreign bool `json:"foreign,omitempty"`
	// the time until this host itself reaches the address at its new owner; absent if it does now; -1 if it does only after
	// quorate release
	ReachedMS float64 `json:"reached_ms,omitempty"`
}

// discard is the prefix of the fence's entries for virtual hardware addresses (fence.OfMAC).
var vmacEntryPrefix = netip.MustParsePrefix("100::/64")

// Look reports what is left on this host, and changes nothing. If socket is not empty and not the socket in the configuration
// file, nothing is examined, because the file belongs to another daemon.
func Inspect(file, socket string) Report {
	report := Report{Config: file, Addresses: []Address{}, Unknown: []string{}}
	unknown := func(subject string, err error) {
		report.Unknown = append(report.Unknown, fmt.Sprintf("%s: %v", subject, err))
	}
	cfg, err := config.Load(file)
	if err != nil {
		unknown("the configuration", err)
		if all, ok := errors.AsType[config.Errors](err); ok { // else the file does not exist, or may not be read
			report.StartError = all[0].Error()
		}
		return report
	}
	if socket != "" && socket != cfg.Socket {
		unknown("this host", fmt.Errorf("%s is of the daemon at %s, not of the one that was asked; name its own with "+
			"--config instead of --socket", file, cfg.Socket))
		return report
	}
	report.Node, report.Cluster, report.Socket = cfg.Node, cfg.Cluster, cfg.Socket
	if report.ExitError, err = readExitError(cfg.DataDir); err != nil {
		unknown("why the daemon ended", err)
	}
	var entries map[netip.Addr]election.Instant
	if cfg.Election != config.ElectVRRP && cfg.Fence == config.BPF {
		if entries, err = fence.Look(host.FenceTag(cfg.Cluster)); err != nil {
			unknown("the fence", err)
		}
		maps.DeleteFunc(entries, func(a netip.Addr, _ election.Instant) bool { return vmacEntryPrefix.Contains(a) })
	}
	ours, foreign, err := findVIPs(cfg, entries)
	if err != nil {
		unknown("the addresses", err)
	}
	report.Addresses = append(report.Addresses, buildAddressList(ours, foreign, entries, election.Instant(clock.Read().Boot))...)
	return report
}

// addressesOf returns the virtual addresses on this host, from the configuration and from the fence. ours are those that the
// daemon has bound, and foreign are all others.
func findVIPs(cfg *config.Config, entries map[netip.Addr]election.Instant) (ours, foreign []kernel.Found, err error) {
	k, err := kernel.Open()
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, k.Close()) }()
	k.LinkLocalOn(func() map[netip.Addr][]string { return host.LinkLocalInterfaces(cfg.Document) }, nil)
	isVIP := func(a netip.Addr) bool {
		_, guarded := entries[a]
		return guarded || slices.Contains(cfg.Document.Addrs(), a)
	}
	if ours, err = k.Leftovers(isVIP); err != nil {
		return nil, nil, err
	}
	foreign, err = k.Foreign(isVIP)
	return ours, foreign, err
}

func buildAddressList(ours, foreign []kernel.Found, entries map[netip.Addr]election.Instant, now election.Instant) []Address {
	var out []Address
	add := func(a netip.Addr, l Address) {
		l.Fence = "none"
		if until, ok := entries[a]; ok {
			l.Fence = "shut"
			if remaining := until.Sub(now); remaining > 0 {
				l.Fence, l.FenceMS = "open", election.Millis(remaining)
			}
		}
		l.ReachedMS = l.ExpiresMS // this host reaches the new owner when the address is gone from this host
		if l.Interface != "" && l.ExpiresMS == 0 {
			l.ReachedMS = -1
		}
		out = append(out, l)
	}
	found := slices.Concat(ours, foreign)
	for i, f := range found {
		add(f.Prefix.Addr(), Address{Address: f.Prefix.String(), Interface: f.Link, ExpiresMS: election.Millis(f.Valid), Foreign: i >= len(ours)})
	}
	for a := range entries {
		if !slices.ContainsFunc(found, func(f kernel.Found) bool { return f.Prefix.Addr() == a }) {
			add(a, Address{Address: a.String()})
		}
	}
	slices.SortFunc(out, func(a, b Address) int { return cmp.Compare(a.Address, b.Address) })
	return out
}
