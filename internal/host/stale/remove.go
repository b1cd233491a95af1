package stale

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
	"github.com/quorate/quorate/vipctl/arpfilter"
	"github.com/quorate/quorate/vipctl/fence"
	"github.com/quorate/quorate/vipctl/kernel"
)

// Remove removes what a dead daemon left on this host, and returns the names of what it removed. It holds the lock on data_dir,
// so that no daemon starts in the meantime, and fails with raftnode.ErrLocked while one runs. With election: vrrp there is no
// data_dir, and the lock of the host's addresses is used.
//
// The fence stays if somebody else has put a virtual address on this host, unless unguard is set. warn receives errors that do
// not prevent the removal of the fence.
func Remove(cfg *config.Config, unguard bool, warn func(error)) ([]string, error) {
	if cfg.Election != config.ElectVRRP {
		unlock, err := raftnode.TryLock(cfg.DataDir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, nil // no daemon ever ran here
		}
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	return RemoveWithoutDataDir(cfg, unguard, warn)
}

// RemoveGuard does the same for a member whose configuration file or data_dir cannot be read. cfg contains what is known from
// elsewhere. Only the lock of the fence shows that no daemon runs.
//
// It first shuts the fence and then removes the addresses. The fence forgets an address only when it is seen to be gone.
// Addresses without a lifetime belong to the host and stay.
func RemoveWithoutDataDir(cfg *config.Config, unguard bool, warn func(error)) (removed []string, err error) {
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
	host.NewOtherClusters(k, cfg.Cluster, slog.Default()) // keeps what the daemons of other clusters have on this host
	k.LinkLocalOn(func() map[netip.Addr][]string { return host.LinkLocalInterfaces(cfg.Document) }, nil)
	ours, tag := cfg.Document.Addrs(), host.FenceTag(cfg.Cluster)
	var f *fence.Fence
	var fenceErr error
	if cfg.Election != config.ElectVRRP { // with VRRP there is no lease to guard
		f, fenceErr = fence.Open(fence.Options{Tag: tag})
	}
	if errors.Is(fenceErr, fence.ErrUnavailable) && cfg.Fence == config.Lifetime {
		fenceErr = nil // the fence was never used on this host
	}
	if f == nil {
		// Even without the fence, the addresses must go, because nobody renews their lease.
		found, err := k.RemoveLeftovers(ours)
		return describe(found), errors.Join(err, host.RemoveStaleInterfaces(k, tag), arpfilter.New(tag).Remove(), fenceErr)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	res, err := host.Teardown(f, k, tag, cfg.Document, unguard, ours...)
	removed = describe(res.Removed)
	if res.ConnResetErr != nil {
		warn(fmt.Errorf("connections of addresses that have left this host may go on: %w", res.ConnResetErr))
	}
	if err == nil && res.HadFenceEntries {
		removed = append(removed, "the fence")
	}
	for _, s := range res.ManualVIPs {
		err = errors.Join(err, errors.New(host.ManualVIPMessage(s)))
	}
	return removed, err
}

func describe(found []kernel.Found) []string {
	var out []string
	for _, f := range found {
		out = append(out, fmt.Sprintf("%s from %s", f.Prefix, f.Link))
	}
	slices.Sort(out)
	return out
}
