package traffic

import (
	"net/netip"

	"github.com/quorate/quorate/vipctl/internal/moved"
	"github.com/quorate/quorate/vipctl/kernel"
)

func init() {
	moved.ResetConnections = func(k any, addrs []netip.Addr) (int, error) {
		return ResetConnections(k.(*kernel.Kernel), addrs)
	}
}
