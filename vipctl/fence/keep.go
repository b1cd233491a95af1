package fence

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// News says what has changed about the fence.
type News struct {
	// Attached are the devices that have got the fence now. Again are those of them that had it before, until somebody
	// took it off or put a program before it.
	Attached, Again []string
	// Err names each device that is there, could carry frames, and could not be covered. It is nil if there is none.
	Err error
}

// Keep keeps the fence on every device until ctx ends, and calls say for each change, one call at a time.
//
// A device that is new, comes up or leaves a bridge is covered at once. With clsact, so is one whose filters or
// queueing disciplines change. The kernel does not report programs that are attached with tcx. Those are found when all
// devices are looked at, which happens regularly and whenever the kernel had to drop messages. Keep returns nil when
// ctx ends, and an error only if nothing has worked for five seconds.
func (f *Fence) Keep(ctx context.Context, interval time.Duration, notify func(News)) error {
	mon := &monitor{f: f, notify: notify, devices: map[int]deviceStatus{}}
	groups := []uint{unix.RTNLGRP_LINK}
	if f.Kind() == Clsact {
		groups = append(groups, unix.RTNLGRP_TC, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR)
	}
	if err := (rtnetlink.Follower{In: f.ns.Do, Groups: groups, Look: mon.resync, Every: interval, Hear: mon.handleMessage}).Run(ctx); err != nil {
		return fmt.Errorf("keep the fence on every device: %w", err)
	}
	return nil
}

// A keeper is one call of Keep.
type monitor struct {
	f       *Fence
	notify  func(News)
	devices map[int]deviceStatus // by the devices' numbers
}

// seen has the state of a device at the last look.
type deviceStatus struct {
	device
	state attachState
	err   error // why it is not covered; nil if it is
}

func (mon *monitor) resync() error {
	devices, err := listDevices()
	if err != nil {
		return err
	}
	var n News
	changed := len(mon.devices) == 0
	present := map[int]bool{}
	for _, d := range devices {
		present[d.index] = true
		changed = mon.reconcile(d, &n) || changed
	}
	for index := range mon.devices {
		if !present[index] {
			changed = mon.forget(index) || changed
		}
	}
	mon.f.mu.Lock()
	_ = mon.f.arpGuard.verify() // GuardNewDevices says so
	mon.f.mu.Unlock()
	mon.notifyIfChanged(n, changed)
	return nil
}

// hear takes one message from the kernel.
func (mon *monitor) handleMessage(m syscall.NetlinkMessage) error {
	switch m.Header.Type {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		if len(m.Data) < unix.SizeofIfInfomsg || m.Data[0] != unix.AF_UNSPEC {
			return nil // this is a bridge's message about a port
		}
		l, err := netlink.LinkDeserialize(nil, m.Data)
		if err != nil {
			return fmt.Errorf("read the news of a device: %w", err)
		}
		if m.Header.Type == unix.RTM_DELLINK {
			mon.notifyIfChanged(News{}, mon.forget(l.Attrs().Index))
			return nil
		}
		mon.handleLinkChange(deviceFromLink(l))
	case unix.RTM_NEWQDISC, unix.RTM_DELQDISC, unix.RTM_NEWTFILTER, unix.RTM_DELTFILTER:
		if len(m.Data) < nl.SizeofTcMsg {
			return nil
		}
		if s, known := mon.devices[int(nl.DeserializeTcMsg(m.Data).Ifindex)]; known && s.state != stateExempt {
			mon.reconcileAndNotify(s.device)
		}
	case unix.RTM_NEWADDR:
		if len(m.Data) < unix.SizeofIfAddrmsg {
			return nil
		}
		if s, known := mon.devices[int(nl.DeserializeIfAddrmsg(m.Data).Index)]; known && (s.state == stateExempt || s.state == stateIngressOnly) {
			mon.reconcileAndNotify(s.device)
		}
	}
	return nil
}

// heard takes the news that a device is new or has changed.
func (mon *monitor) handleLinkChange(d device) {
	s, known := mon.devices[d.index]
	if known && s.err == nil && s.master == d.master && s.up == d.up {
		s.device = d // it may have another name
		mon.devices[d.index] = s
		return
	}
	// A device that was just made for a container or a virtual machine is about to come up, and perhaps to become the
	// port of a bridge. So it can wait.
	if !known && d.guest && !d.up && mon.f.Kind() == Clsact {
		return
	}
	mon.reconcileAndNotify(d)
}

func (mon *monitor) reconcileAndNotify(d device) {
	var n News
	changed := mon.reconcile(d, &n)
	_ = mon.f.GuardNewDevices()
	mon.notifyIfChanged(n, changed)
}

// look covers one device, and reports whether there is any news about it.
func (mon *monitor) reconcile(d device, n *News) (changed bool) {
	prev, known := mon.devices[d.index]
	s, attached, err := mon.f.attachUnlessInactive(d)
	if s == stateInactive { // the kernel reports when it comes up
		return mon.forget(d.index)
	}
	mon.devices[d.index] = deviceStatus{d, s, err}
	if attached {
		n.Attached = append(n.Attached, d.name)
		if known && prev.state == stateAttached {
			n.Again = append(n.Again, d.name)
		}
	}
	return attached || fmt.Sprint(err) != fmt.Sprint(prev.err)
}

// forget removes a device that is gone, and reports whether there is any news about that.
func (mon *monitor) forget(index int) bool {
	prev := mon.devices[index]
	delete(mon.devices, index)
	mon.f.markUncovered(index)
	return prev.err != nil
}

func (mon *monitor) notifyIfChanged(n News, changed bool) {
	if !changed {
		return
	}
	var errs []error
	for _, index := range slices.Sorted(maps.Keys(mon.devices)) {
		errs = append(errs, mon.devices[index].err)
	}
	n.Err = errors.Join(errs...)
	mon.notify(n)
}
