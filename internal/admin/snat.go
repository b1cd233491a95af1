package admin

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/finding"
	"github.com/quorate/quorate/internal/nodestatus"
)

// findSourceNAT detects a NAT rule on this host that rewrites the source of the node's own cluster
// traffic to a VIP. This happens on gateways that translate their LAN, if another voter is outside
// it. The fence drops such packets unless the node holds the VIP, so a standby cannot take over.
//
// translatedSource returns the source of the node's packets to dst after NAT, or the zero Addr.
func findSourceNAT(
	cfg *config.Config, doc fsm.Document, translatedSource func(dst netip.AddrPort) netip.Addr,
) []nodestatus.SettingStatus {
	if doc.Revision == 0 { // the cluster has not formed yet
		doc = cfg.Document
	}
	for _, dst := range append(slices.Clone(cfg.Peers), cfg.Witness.Addr) {
		if !dst.IsValid() || dst == cfg.Address {
			continue
		}
		if source := translatedSource(dst); source.IsValid() && slices.Contains(doc.Addrs(), source) {
			return []nodestatus.SettingStatus{{
				ID:        finding.SourceNAT,
				Addresses: []string{},
				Description: fmt.Sprintf("a NAT rule on %s rewrites the source of its cluster traffic to the VIP %s, so "+
					"it cannot reach %s unless it holds that VIP", cfg.Node, source, dst),
				Hint: fmt.Sprintf("exclude the host's own packets from the rule (nftables: `fib saddr type != local`; "+
					"iptables: `-m addrtype ! --src-type LOCAL`), then run `conntrack -D -s %s`", cfg.Address.Addr()),
			}}
		}
	}
	return nil
}
