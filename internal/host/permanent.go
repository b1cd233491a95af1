package host

import (
	"fmt"
	"net/netip"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

// fencePermanent prepares the fence for the permanent VIPs among addrs, and must be called before
// they are added. It fails on a host without a BPF fence, where nothing would stop such a VIP from
// being served after its lease.
func (h Host) fencePermanent(addrs []vipctl.Address) error {
	var permanent []netip.Addr
	for _, a := range addrs {
		if a.Spec.Permanent {
			permanent = append(permanent, a.Prefix.Addr())
		}
	}
	if len(permanent) == 0 {
		return nil
	}
	f := h.egress.fenceOrNil()
	if f == nil {
		return errPermanentNeedsFence(permanent[0])
	}
	return f.MarkPermanent(permanent)
}

func errPermanentNeedsFence(addr netip.Addr) error {
	return fmt.Errorf("cannot add %s as a permanent address, because this node has no BPF fence; "+
		"use fence: bpf, or remove permanent from the address", addr)
}

// findPermanentVIPs returns the permanent VIPs on this host that this daemon manages and for which
// match returns true.
func findPermanentVIPs(k *kernel.Kernel, match func(netip.Addr) bool) ([]netip.Addr, error) {
	found, err := k.ManagedAddresses(match)
	var addrs []netip.Addr
	for _, f := range found {
		if f.PermanentVIP {
			addrs = append(addrs, f.Prefix.Addr())
		}
	}
	return addrs, err
}
