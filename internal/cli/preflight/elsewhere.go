package preflight

import (
	"fmt"
	"os"
	"slices"

	"github.com/quorate/quorate/internal/config"
)

// elsewhere finds out whether this machine is not one of the nodes, but for instance a laptop or a CI
// runner. It then returns the reason in words, and else an empty text. A machine with a data directory is
// a node, even if its address is wrong.
func elsewhere(cfg *config.Config, links []config.Link) string {
	const left = "so only the file was checked. Check it on each node too, for its devices, programs, keys and fence"
	if cfg.Election == config.ElectVRRP {
		if _, err := os.Stat(cfg.Socket); err == nil || servesAny(cfg, links) {
			return ""
		}
		return "this machine has no device for any group and seems to be no router of this file, " + left
	}
	if _, err := os.Stat(cfg.DataDir); err == nil {
		return ""
	}
	for _, l := range links {
		for _, a := range l.Addresses {
			for _, p := range cfg.Peers {
				if a.Prefix.Addr() == p.Addr() || l.Loopback && p.Addr().IsLoopback() {
					return ""
				}
			}
		}
	}
	return fmt.Sprintf("this machine has none of the addresses in peers and is no node of cluster %s, %s. The plan is for the node at %s",
		cfg.Cluster, left, cfg.Address)
}

// servesAny reports whether one of the groups has a device here.
func servesAny(cfg *config.Config, links []config.Link) bool {
	for _, g := range cfg.Document.Groups {
		for _, p := range g.Addresses {
			name := config.DeviceOf(g, p.Addr(), links)
			if slices.ContainsFunc(links, func(l config.Link) bool { return l.Name == name }) {
				return true
			}
		}
	}
	return false
}
