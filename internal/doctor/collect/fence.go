package collect

import (
	"errors"
	"net/netip"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/vipctl/arpfilter"
	"github.com/quorate/quorate/vipctl/fence"
)

// unusedAddr appears in no ARP packet, so a filter for it drops nothing.
var unusedAddr = netip.AddrFrom4([4]byte{255, 255, 255, 255})

// checkFenceSupport tests whether this host can run the fence and the ARP filter for new
// interfaces, and stores the result in out. See Options.TryFence for tryLoad.
func checkFenceSupport(out *doctor.Fence, tryLoad bool) {
	kind, err := fence.DetectAttachMode()
	if kind != 0 {
		out.Kind = kind.String()
	}
	if err == nil && tryLoad {
		err = fence.TryLoad(kind)
	}
	if err != nil {
		out.Problem = err.Error()
		return
	}
	out.CannotRelay = !fence.KernelCanRelay()
	filter := arpfilter.New("doctor")
	if err := errors.Join(filter.Set([]netip.Addr{unusedAddr}, nil), filter.Remove()); err != nil {
		out.NewInterfaceProblem = err.Error()
	}
	out.PriorityChains = latePriorityChains()
}
