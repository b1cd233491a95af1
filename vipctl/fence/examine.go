package fence

import (
	"errors"
	"fmt"

	"github.com/vishvananda/netlink"
)

// DetectKind returns how the fence's BPF programs would be attached in the calling thread's network
// namespace, without changing anything. The error names each interface to which they could not be
// attached. The Kind is zero if this process is not permitted to query the kernel.
func DetectKind() (Kind, error) { return examine(0) }

func examine(want Kind) (Kind, error) {
	if err := checkCapabilities(); err != nil {
		return 0, err
	}
	h, err := newAttacher(want)
	if err != nil {
		return 0, err
	}
	return h.kind(), (&Fence{attacher: h}).checkIngressQdiscs()
}

// checkIngressQdiscs returns an error naming each interface whose ingress qdisc prevents attaching
// the fence's BPF programs.
func (f *Fence) checkIngressQdiscs() error {
	if f.Kind() != Clsact {
		return nil
	}
	devices, err := listDevices()
	if err != nil {
		return err
	}
	all, err := netlink.QdiscList(nil)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return fmt.Errorf("list queueing disciplines: %w", err)
	}
	hasIngress := map[int]bool{}
	for _, q := range all {
		if q.Type() == "ingress" {
			hasIngress[q.Attrs().LinkIndex] = true
		}
	}
	var errs []error
	for _, d := range devices {
		if hasIngress[d.index] && d.up && !f.isGuestOnly(d) {
			errs = append(errs, ingressQdiscError(d))
		}
	}
	return errors.Join(errs...)
}
