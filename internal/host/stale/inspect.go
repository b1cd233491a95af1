// Package stale inspects and removes the state that a dead daemon has left on this host: the VIPs
// that it held and the fence that blocks them. The command line uses it when no daemon is running.
package stale

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/clock"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// A Report describes the state of this host while its daemon is not running.
type Report struct {
	// The configuration file that was read; node, cluster and socket come from it.
	Config  string `json:"config"`
	Node    string `json:"node,omitempty"`    // the node name in the configuration file
	Cluster string `json:"cluster,omitempty"` // the cluster name in the configuration file
	// The API socket on which the daemon does not respond.
	Socket string `json:"socket,omitempty"`
	// The VIPs that are on this host's interfaces or listed in its fence.
	Addresses []Address `json:"addresses"`
	Unknown   []string  `json:"unknown"` // what could not be inspected, and why
	// The error with which the daemon last exited, if known.
	ExitError string `json:"ended,omitempty"`
	// The problem in the configuration or on this host that prevents startup.
	StartError string `json:"wrong,omitempty"`
}

// An Address is a VIP that, while the daemon is not running, is still installed on this host or
// listed in the fence.
type Address struct {
	// The VIP, with its prefix length if it is installed.
	Address string `json:"address"`
	// The interface that has the VIP; absent if it is not installed.
	Interface string `json:"device,omitempty"`
	// State of the VIP's entry in the fence: open (traffic is allowed), shut (blocked) or none.
	Fence string `json:"fence"`
	// Time until the fence starts blocking the VIP.
	FenceMS float64 `json:"fence_ms,omitempty"`
	// time until the kernel removes the address; absent if it never expires
	ExpiresMS float64 `json:"expires_ms,omitempty"`
	// true if another program or the host's network configuration added the address, not quorate
	Foreign bool `json:"foreign,omitempty"`
	// time until this host can reach the VIP at its new owner; absent if it already can; -1 if that
	// requires running `quorate release`
	ReachedMS float64 `json:"reached_ms,omitempty"`
}

// vmacEntryPrefix is the prefix of the pseudo-addresses that stand for virtual MAC addresses in the
// fence. See fence.PseudoAddrForMAC.
var vmacEntryPrefix = netip.MustParsePrefix("100::/64")

// Inspect reports the stale state on this host without changing it. If socket is not empty and
// differs from the socket in the configuration file, the file belongs to another daemon and nothing
// is inspected.
func Inspect(file, socket string) Report {
	return inspect(file, socket, config.LoadAllowingUnknownAddress)
}

// InspectWithoutSecrets is like Inspect for a reader who may not see the configuration file.
func InspectWithoutSecrets(file string) Report {
	return inspect(file, "", func(path string) (*config.Config, error) {
		cfg, err := config.LoadAllowingUnknownAddress(path)
		return cfg, config.WithoutSecrets(err)
	})
}

func inspect(file, socket string, load func(string) (*config.Config, error)) Report {
	report := Report{Config: file, Addresses: []Address{}, Unknown: []string{}}
	unknown := func(subject string, err error) {
		report.Unknown = append(report.Unknown, fmt.Sprintf("%s: %v", subject, err))
	}
	cfg, err := load(file)
	if err != nil {
		unknown("the configuration", err)
		// An invalid configuration prevents startup. Any other error means that the file is missing
		// or unreadable.
		if all, ok := errors.AsType[config.Errors](err); ok {
			report.StartError = all[0].Error()
		}
		return report
	}
	if socket != "" && socket != cfg.Socket {
		unknown("this host", fmt.Errorf("%s belongs to the daemon at %s, not to the one that was queried; pass that "+
			"daemon's file with --config instead of --socket", file, cfg.Socket))
		return report
	}
	report.Node = cfg.Node
	report.Cluster = cfg.Cluster
	report.Socket = cfg.Socket
	if report.ExitError, err = readExitError(cfg); err != nil {
		unknown("why the daemon exited", err)
	}
	var entries map[netip.Addr]election.Instant
	if cfg.Election != config.ElectVRRP && cfg.Fence == config.BPF {
		if entries, err = fence.ReadDeadlines(host.FenceTag(cfg.Cluster)); err != nil {
			unknown("the fence", err)
		}
		maps.DeleteFunc(entries, func(a netip.Addr, _ election.Instant) bool { return vmacEntryPrefix.Contains(a) })
	}
	managed, foreign, err := findVIPs(cfg, entries)
	if err != nil {
		unknown("the addresses", err)
	}
	report.Addresses = append(report.Addresses,
		buildAddressList(managed, foreign, entries, election.Instant(clock.Read().Boot))...)
	return report
}

// findVIPs returns the installed addresses that are in the configuration or in entries, the lease
// deadlines of the fence. The result managed lists those that the daemon installed, and foreign all
// others.
func findVIPs(
	cfg *config.Config, entries map[netip.Addr]election.Instant,
) (managed, foreign []kernel.InterfaceAddress, err error) {
	k, err := kernel.Open()
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, k.Close()) }()
	k.SetLinkLocalScope(func() map[netip.Addr][]string { return host.LinkLocalInterfaces(cfg.Document) }, nil)
	isVIP := func(a netip.Addr) bool {
		_, hasEntry := entries[a]
		return hasEntry || slices.Contains(cfg.Document.Addrs(), a)
	}
	if managed, err = k.ManagedAddresses(isVIP); err != nil {
		return nil, nil, err
	}
	foreign, err = k.UnmanagedAddresses(isVIP)
	return managed, foreign, err
}

func buildAddressList(
	managed, foreign []kernel.InterfaceAddress, entries map[netip.Addr]election.Instant, now election.Instant,
) []Address {
	var out []Address
	add := func(a netip.Addr, item Address) {
		item.Fence = "none"
		if until, ok := entries[a]; ok {
			item.Fence = "shut"
			if remaining := until.Sub(now); remaining > 0 {
				item.Fence = "open"
				item.FenceMS = election.Millis(remaining)
			}
		}
		// This host can connect to the VIP on its new owner only after the local copy of the
		// address has expired.
		item.ReachedMS = item.ExpiresMS
		if item.Interface != "" && item.ExpiresMS == 0 {
			item.ReachedMS = -1
		}
		out = append(out, item)
	}
	found := slices.Concat(managed, foreign)
	for i, f := range found {
		add(f.Prefix.Addr(), Address{
			Address:   f.Prefix.String(),
			Interface: f.Link,
			ExpiresMS: election.Millis(f.Valid),
			Foreign:   i >= len(managed),
		})
	}
	for a := range entries {
		if !slices.ContainsFunc(found, func(f kernel.InterfaceAddress) bool { return f.Prefix.Addr() == a }) {
			add(a, Address{Address: a.String()})
		}
	}
	slices.SortFunc(out, func(a, b Address) int { return cmp.Compare(a.Address, b.Address) })
	return out
}
