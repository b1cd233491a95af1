package fence

import (
	"errors"
	"fmt"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// DetectAttachMode returns how the fence would be attached in the calling thread's network
// namespace, without changing anything. The error names each interface to which it could not be
// attached. The Kind is zero if this process is not permitted to query the kernel.
func DetectAttachMode() (AttachMode, error) { return detectKind(0) }

// trialTag is the tag of the programs that TryLoad loads. No cluster has it.
const trialTag = "trial"

// TryLoad loads the programs into the kernel without attaching them, and discards them. It returns the error
// with which Open would fail if the kernel rejects them. mode is the result of DetectAttachMode.
func TryLoad(mode AttachMode) error {
	if err := removeMemlock(); err != nil {
		return err
	}
	p, maps, err := loadPrograms(trialTag, mode, mapSet{})
	if err != nil {
		return rejectedError(explainSELinux(err, selinuxLabel()))
	}
	p.close()
	return maps.close()
}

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
	indexes, err := rtnetlink.Dump("queueing disciplines", listIngressQdiscs)
	if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		return err
	}
	var errs []error
	for _, index := range indexes {
		l, err := netlink.LinkByIndex(index)
		if errors.As(err, &netlink.LinkNotFoundError{}) {
			continue
		}
		if err != nil {
			return fmt.Errorf("query interface %d: %w", index, err)
		}
		if d := deviceFromLink(l); d.up && !f.isGuestOnly(d) {
			errs = append(errs, ingressQdiscError(d))
		}
	}
	return errors.Join(errs...)
}

// listIngressQdiscs returns the indexes of the interfaces that have the ingress qdisc.
func listIngressQdiscs() (indexes []int, err error) {
	request := rtnetlink.DumpRequest(unix.RTM_GETQDISC, make([]byte, nl.SizeofTcMsg))
	err = rtnetlink.With(func(c *rtnetlink.Conn) error {
		return c.Dump(request, time.Time{}, func(entry []byte) {
			for kind, value := range rtnetlink.Attributes(entry[nl.SizeofTcMsg:]) {
				if kind == nl.TCA_KIND && unix.ByteSliceToString(value) == "ingress" {
					indexes = append(indexes, int(nl.DeserializeTcMsg(entry).Ifindex))
				}
			}
		})
	})
	return indexes, err
}
