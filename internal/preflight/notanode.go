package preflight

import (
	"fmt"
	"os"
	"slices"

	"github.com/quorate/quorate/internal/config"
)

// notANodeReason returns an explanation if this machine is not one of the configured nodes, but for
// example a laptop or a CI runner. It returns "" for a node. A machine with a data directory counts
// as a node even if its address is wrong.
func notANodeReason(cfg *config.Config, links []config.Link) string {
	const suffix = "so only the file was validated. " +
		"Run quorate check on each node to validate its interfaces, programs, keys and fence"
	if cfg.Election == config.ElectVRRP {
		if _, err := os.Stat(cfg.Socket); err == nil || hasGroupInterface(cfg, links) {
			return ""
		}
		return "this machine has no interface for any group and does not appear to be one of the routers, " + suffix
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
	return fmt.Sprintf("this machine has none of the addresses in peers and is not a node of cluster %s, %s. The "+
		"plan below is for the node at %s", cfg.Cluster, suffix, cfg.Address)
}

// hasGroupInterface reports whether this host has the interface for at least one VIP.
func hasGroupInterface(cfg *config.Config, links []config.Link) bool {
	for _, g := range cfg.Document.Groups {
		for _, p := range g.Addresses {
			name := config.VIPInterface(g, p.Addr(), links)
			if slices.ContainsFunc(links, func(l config.Link) bool { return l.Name == name }) {
				return true
			}
		}
	}
	return false
}
