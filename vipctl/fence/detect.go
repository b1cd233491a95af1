package fence

import (
	"errors"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// DetectAttachMode returns how the fence would be attached in the calling thread's network
// namespace, without changing anything. The error names each interface to which it could not be
// attached. The Kind is zero if this process is not permitted to query the kernel.
func DetectAttachMode() (AttachMode, error) { return detectKind(0) }

func detectKind(want AttachMode) (AttachMode, error) {
	if err := checkCapabilities(); err != nil {
		return 0, err
	}
	att, err := newAttacher(want)
	if err != nil {
		return 0, err
	}
	return att.kind(), (&Fence{attacher: att}).checkIngressQdiscs()
}

// checkIngressQdiscs returns an error naming each interface whose ingress qdisc prevents attaching
// the fence.
func (f *Fence) checkIngressQdiscs() error {
	if f.AttachMode() != Clsact {
		return nil
	}
	devices, err := listDevices()
	if err != nil {
		return err
	}
	all, err := rtnetlink.Dump("queueing disciplines", func() ([]netlink.Qdisc, error) {
		return netlink.QdiscList(nil)
	})
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return err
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
