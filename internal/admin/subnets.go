package admin

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/mapsx"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// subnetsTimeout is how long Subnets waits for a node. It is short because the Kubernetes
	// controller moves no VIP while it waits.
	subnetsTimeout = time.Second
	// maxSubnets is the number of subnets that a node reports at most.
	maxSubnets = 64
)

// Subnets asks every reachable member for its subnets. A member that does not answer is left out.
func (c Commands) Subnets(ctx context.Context) ([]api.NodeSubnets, error) {
	if _, err := c.Member.State(); err != nil {
		return nil, err
	}
	st, err := c.Status(ctx)
	if err != nil {
		return nil, err
	}
	members := slicesx.Filter(st.Members, func(m nodestatus.MemberStatus) bool { return m.Role != fsm.Witness.String() })
	ctx, cancel := context.WithTimeout(ctx, subnetsTimeout)
	defer cancel()
	// A node reports its subnets when it validates a configuration, which must have a MaxHold.
	replies, _ := c.validateOnReachable(ctx, members, fsm.Document{MaxHold: time.Second})
	out := []api.NodeSubnets{}
	for _, r := range replies {
		if r.err == nil {
			out = append(out, api.NodeSubnets{Node: r.Name, Interfaces: r.Subnets})
		}
	}
	return out, nil
}

// hostSubnets returns the sorted subnets of each interface, under each of its names. The VIPs of doc
// do not count, because a subnet that comes with a VIP also leaves with it.
func hostSubnets(links []config.Link, doc fsm.Document) (out map[string][]netip.Prefix) {
	isVIP := slicesx.Set(doc.Addrs())
	count := 0
	for _, l := range links {
		var subnets []netip.Prefix
		for _, a := range l.Addresses {
			if p := a.Prefix; !p.IsSingleIP() && p.Addr().IsGlobalUnicast() && !isVIP[p.Addr()] {
				subnets = append(subnets, p.Masked())
			}
		}
		slices.SortFunc(subnets, netip.Prefix.Compare)
		subnets = slices.Compact(subnets)
		// An interface is reported with all of its subnets or not at all. With a part of them, it
		// would seem to be on the wrong LAN for the others.
		if l.Loopback || len(subnets) == 0 || count+len(subnets) > maxSubnets {
			continue
		}
		count += len(subnets)
		for _, name := range append([]string{l.Name}, l.AltNames...) {
			mapsx.Set(&out, name, subnets)
		}
	}
	return out
}
