package lan

import (
	"context"
	"net"
	"net/netip"

	"github.com/quorate/quorate/vipctl/internal/moved"
	"github.com/quorate/quorate/vipctl/kernel"
)

func init() {
	moved.LANOf = func(k any) moved.LAN { return Of(k.(*kernel.Kernel)) }
	moved.WatchClaims = func(ctx context.Context, k any, link string, addrs []netip.Addr,
		onClaim func(netip.Addr, net.HardwareAddr, int)) error {
		return Of(k.(*kernel.Kernel)).WatchClaims(ctx, link, addrs, func(c Claim) { onClaim(c.Addr, c.MAC, c.Dropped) })
	}
}
