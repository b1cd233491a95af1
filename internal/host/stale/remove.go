package stale

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/vipctl/arpfilter"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// Remove removes the stale state of a dead daemon from this host, and returns a description of each
// removed item. It holds the lock on data_dir so that no daemon can start meanwhile, and fails with
// raftnode.ErrLocked if one is running. With election: vrrp there is no data_dir, and it takes only
// the fence lock.
//
// The fence stays if an operator or another program has added a VIP to this host, unless unguard is
// set. warn receives errors that do not prevent the removal of the fence.
func Remove(cfg *config.Config, unguard bool, warn func(error)) ([]string, error) {
	if cfg.Election != config.ElectVRRP {
		unlock, err := raftnode.TryLock(cfg.DataDir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil // no daemon has ever run here
		}
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	return RemoveWithoutDataDir(cfg, unguard, warn)
}

// RemoveWithoutDataDir is like Remove, but also works for a cluster member whose configuration file
// or data_dir cannot be read. cfg then contains the settings that are known from other sources. To
// ensure that no daemon is running, it relies only on the fence lock (host.LockFence).
//
// It first blocks the addresses in the fence and then removes them. A fence entry is deleted only
// once its address is confirmed gone. Addresses that quorate did not install are not removed.
// The routes and rules of the groups in cfg go last, so that they cannot delay the block.
func RemoveWithoutDataDir(cfg *config.Config, unguard bool, warn func(error)) ([]string, error) {
	return remove(cfg, func(f *fence.Fence, k *kernel.Kernel, tag string) ([]string, error) {
		res, err := host.Teardown(f, k, tag, cfg.Document, unguard, cfg.Document.Addrs()...)
		removed := describe(res.Removed)
		if res.ConnResetErr != nil {
			warn(fmt.Errorf("connections to released VIPs may stay open: %w", res.ConnResetErr))
		}
		if err == nil && res.HadFenceEntries {
			removed = append(removed, "the fence")
		}
		for _, s := range res.ManualVIPs {
			err = errors.Join(err, errors.New(host.ManualVIPMessage(s)))
		}
		return removed, err
	})
}

// RemoveVIPs is like RemoveWithoutDataDir, but leaves the fence attached. If no VIP of a dead daemon is
// installed, as after a boot, it does not take the fence lock from `quorate guard`.
func RemoveVIPs(cfg *config.Config) ([]string, error) {
	// If the fence cannot be read, the VIPs in the file are still found.
	entries, _ := fence.ReadDeadlines(host.FenceTag(cfg.Cluster))
	if managed, _, err := findVIPs(cfg, entries); len(managed) == 0 {
		// The kernel deletes a VIP together with the primary address of its subnet, but keeps the rules.
		k, openErr := kernel.Open()
		if openErr != nil {
			return nil, openErr
		}
		return nil, errors.Join(err, removeRoutesAndRules(k, cfg.Document), k.Close())
	}
	return remove(cfg, func(f *fence.Fence, k *kernel.Kernel, tag string) ([]string, error) {
		found, err := host.RemoveStaleState(f, k, tag, nil, cfg.Document.Addrs()...)
		return describe(found), err
	})
}

// remove removes the addresses, routes and rules of a dead daemon under the fence lock. If the host has a
// fence, it leaves the addresses to removeFenced.
func remove(
	cfg *config.Config, removeFenced func(f *fence.Fence, k *kernel.Kernel, tag string) ([]string, error),
) (removed []string, err error) {
	k, err := kernel.Open()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, k.Close()) }()

	unlock, err := host.LockFence(cfg.Cluster)
	if err != nil {
		return nil, err
	}
	defer unlock()
	// Makes k leave the addresses of other clusters untouched.
	host.NewOtherClusters(k, cfg.Cluster, slog.Default())
	k.SetLinkLocalScope(func() map[netip.Addr][]string { return host.LinkLocalInterfaces(cfg.Document) }, nil)
	defer func() { err = errors.Join(err, removeRoutesAndRules(k, cfg.Document)) }()
	tag := host.FenceTag(cfg.Cluster)
	var f *fence.Fence
	var fenceErr error
	// Plain VRRP has no leases, and no fence to enforce them.
	if cfg.Election != config.ElectVRRP {
		f, fenceErr = fence.Open(fence.Options{Tag: tag})
	}
	if errors.Is(fenceErr, fence.ErrUnavailable) && cfg.Fence == config.Lifetime {
		fenceErr = nil // the BPF fence was never used on this host
	}
	if f == nil {
		// Remove the addresses even if there is no fence, because no daemon renews their lease.
		found, err := k.RemoveManagedAddresses(cfg.Document.Addrs())
		return describe(found), errors.Join(err, host.RemoveStaleInterfaces(k, tag), arpfilter.New(tag).Remove(),
			fenceErr)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return removeFenced(f, k, tag)
}

func removeRoutesAndRules(k *kernel.Kernel, doc fsm.Document) error {
	var routes []fsm.Route
	var rules []fsm.Rule
	for _, g := range doc.Groups {
		routes = append(routes, g.Routes...)
		rules = append(rules, g.Rules...)
	}
	return errors.Join(k.RemoveRules(rules), k.RemoveRoutes(routes))
}

func describe(found []kernel.InterfaceAddress) []string {
	var out []string
	for _, f := range found {
		out = append(out, fmt.Sprintf("%s from %s", f.Prefix, f.Link))
	}
	slices.Sort(out)
	return out
}
