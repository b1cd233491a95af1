package host

import (
	"errors"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl/kernel"
)

// findHostIPv4 returns the value of core.ReconcileResult.HostIPv4. watched is core.Reconcile.WatchedLinks.
func findHostIPv4(v *kernel.Snapshot, watched []string) (map[string]core.LinkIPv4, error) {
	current, err := v.OwnIPv4()
	if err != nil {
		return nil, err
	}
	links := make(map[string]core.LinkIPv4, len(current))
	for name, l := range current {
		links[name] = core.LinkIPv4{Addrs: l.Addrs, AnyExpires: l.AnyExpires}
	}
	for _, name := range watched {
		if len(current[name].Addrs) > 0 {
			continue
		}
		masterHasAddr, err := v.MasterHasOwnIPv4(name)
		if errors.Is(err, kernel.ErrNoLink) {
			continue
		}
		if err != nil {
			return nil, err
		}
		links[name] = core.LinkIPv4{MasterHasAddr: masterHasAddr}
	}
	return links, nil
}
