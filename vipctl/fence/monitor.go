package fence

import (
	"context"
	"encoding/binary"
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

// An AttachEvent describes a change in the set of interfaces that have the fence. Monitor reports
// such changes.
type AttachEvent struct {
	// Attached lists the interfaces to which the fence was just attached. Again lists those among
	// them that needed reattaching, because the programs had been detached or another program had
	// been inserted ahead of them.
	Attached, Again []string
	// Err names each existing interface that could carry traffic but to which the fence could not
	// be attached. It is nil if there is none.
	Err error
}

// Monitor keeps the fence attached to every interface until ctx is done, and calls notify for each
// change. The calls are never concurrent.
//
// The fence is attached immediately to an interface that is created, comes up or leaves a bridge
// and, with clsact, to one whose filters or qdiscs change. The kernel sends no notifications for
// tcx programs. Changes to those are found by a full scan, which runs every interval and whenever
// the kernel has dropped notifications.
//
// Monitor also adds new interfaces that lead to other hosts to the uplinks (see SetUplinks), and
// follows changes of their MAC addresses. It also keeps the list of internal interfaces up to date.
//
// Monitor returns nil when ctx is done, and an error only after five seconds of continuous failure.
func (f *Fence) Monitor(ctx context.Context, interval time.Duration, notify func(AttachEvent)) error {
	mon := &monitor{f: f, notify: notify, devices: map[int]deviceStatus{}}
	groups := []uint{unix.RTNLGRP_LINK, unix.RTNLGRP_IPV4_IFADDR, unix.RTNLGRP_IPV6_IFADDR, unix.RTNLGRP_IPV4_NETCONF}
	if f.AttachMode() == Clsact {
		groups = append(groups, unix.RTNLGRP_TC)
	}
	subscriber := rtnetlink.Subscriber{
		In:     f.ns.Do,
		Groups: groups,
		Look:   mon.resync,
		Every:  interval,
		Hear:   mon.handleMessage,
	}
	if err := subscriber.Run(ctx); err != nil {
		return fmt.Errorf("keep the fence attached to every interface: %w", err)
	}
	return nil
}

// A monitor holds the state of one call to Monitor.
type monitor struct {
	f       *Fence
	notify  func(AttachEvent)
	devices map[int]deviceStatus // by interface index
}

// A deviceStatus is the state of an interface when it was last reconciled.
type deviceStatus struct {
	device
	state attachState
	err   error // why the fence is not attached to the interface, or nil
}

func (mon *monitor) resync() error {
	devices, err := listDevices()
	if err != nil {
		return err
	}
	mon.f.nameCache.keepOnly(nil)
	var event AttachEvent
	changed := len(mon.devices) == 0
	present := map[int]bool{}
	for _, d := range devices {
		present[d.index] = true
		changed = mon.reconcile(d, &event) || changed
	}
	for index := range mon.devices {
		if !present[index] {
			changed = mon.forget(index) || changed
		}
	}
	_ = mon.f.updateInternalLinks() // the next scan tries again
	mon.f.mu.Lock()
	_ = mon.f.tables.verify() // UpdateARPFilter reports the error
	mon.f.mu.Unlock()
	mon.notifyIfChanged(event, changed)
	return nil
}

// handleMessage handles one netlink notification.
func (mon *monitor) handleMessage(m syscall.NetlinkMessage) error {
	switch m.Header.Type {
	case unix.RTM_NEWLINK, unix.RTM_DELLINK:
		if len(m.Data) < unix.SizeofIfInfomsg || m.Data[0] != unix.AF_UNSPEC {
			return nil // a bridge's notification about a port
		}
		l, err := netlink.LinkDeserialize(nil, m.Data)
		if err != nil {
			return fmt.Errorf("parse link notification: %w", err)
		}
		if m.Header.Type == unix.RTM_DELLINK {
			mon.notifyIfChanged(AttachEvent{}, mon.forget(l.Attrs().Index))
			return nil
		}
		mon.handleLinkChange(deviceFromLink(l))
	case unix.RTM_NEWQDISC, unix.RTM_DELQDISC, unix.RTM_NEWTFILTER, unix.RTM_DELTFILTER:
		if len(m.Data) < nl.SizeofTcMsg {
			return nil
		}
		index := int(nl.DeserializeTcMsg(m.Data).Ifindex)
		if s, known := mon.devices[index]; known && s.state != stateExempt {
			mon.reconcileAndNotify(s.device)
		}
	case unix.RTM_NEWADDR:
		if len(m.Data) < unix.SizeofIfAddrmsg {
			return nil
		}
		index := int(nl.DeserializeIfAddrmsg(m.Data).Index)
		mon.f.recheckInternalLink(index)
		if s, known := mon.devices[index]; known && (s.state == stateExempt || s.state == stateIngressOnly) {
			mon.reconcileAndNotify(s.device)
		}
	case unix.RTM_NEWNETCONF:
		if index, ok := parseProxyChange(m.Data); ok {
			mon.handleProxyChange(index)
		}
	}
	return nil
}

// parseProxyChange returns the index of the interface whose proxy_arp setting an RTM_NEWNETCONF
// message reports.
func parseProxyChange(data []byte) (index int, ok bool) {
	// The size of struct netconfmsg, NETCONFA_IFINDEX and NETCONFA_PROXY_NEIGH.
	const headerLen, ifindexAttr, proxyAttr = 4, 1, 5
	for kind, value := range rtnetlink.Attributes(data[min(headerLen, len(data)):]) {
		if kind == ifindexAttr && len(value) == 4 {
			index = int(int32(binary.NativeEndian.Uint32(value)))
		}
		ok = ok || kind == proxyAttr
	}
	return index, ok
}

// handleProxyChange lets the containers behind an interface or its ports get proxy replies without
// waiting for the next scan.
func (mon *monitor) handleProxyChange(index int) {
	for _, s := range mon.devices {
		if s.index == index || s.master == index {
			mon.f.recheckInternalLink(s.index)
		}
	}
}

// handleLinkChange handles a new or changed interface.
func (mon *monitor) handleLinkChange(d device) {
	s, known := mon.devices[d.index]
	unchanged := known && s.master == d.master && s.mac == d.mac && s.up == d.up
	if unchanged && s.err == nil {
		s.device = d // the name may have changed
		mon.devices[d.index] = s
		return
	}
	// With clsact, skip a new container or VM interface that is still down. It is about to come up
	// and might become a bridge port, which does not need the fence; see isExempt.
	if !known && d.guest && !d.up && mon.f.AttachMode() == Clsact {
		return
	}
	_ = mon.f.updateInternalLink(d.index) // the next scan tries again
	mon.reconcileAndNotify(d)
}

func (mon *monitor) reconcileAndNotify(d device) {
	var event AttachEvent
	changed := mon.reconcile(d, &event)
	_ = mon.f.UpdateARPFilter()
	mon.notifyIfChanged(event, changed)
}

// reconcile attaches the fence to one interface if needed, adds the result to event, and reports
// whether anything changed. It also updates the uplinks if the interface is new or changed.
func (mon *monitor) reconcile(d device, event *AttachEvent) (changed bool) {
	prev, known := mon.devices[d.index]
	isNewOrChanged := !known || prev.mac != d.mac || prev.master != d.master
	if isNewOrChanged && mon.f.mayBeUplink(d) {
		mon.f.updateUplink(d.index)
	}
	s, attached, err := mon.f.attachUnlessInactive(d)
	// Forget an interface that is down; the kernel sends a notification when it comes up.
	if s == stateInactive {
		return mon.forget(d.index)
	}
	mon.devices[d.index] = deviceStatus{d, s, err}
	if attached {
		event.Attached = append(event.Attached, d.name)
		if known && prev.state == stateAttached {
			event.Again = append(event.Again, d.name)
		}
	}
	return attached || fmt.Sprint(err) != fmt.Sprint(prev.err)
}

// forget drops the state of an interface that is gone or down. It reports whether that cleared an
// error, which is a change to report.
func (mon *monitor) forget(index int) bool {
	prev := mon.devices[index]
	delete(mon.devices, index)
	mon.f.markDetached(index)
	mon.f.removeUplinkIfGone(index)
	mon.f.recheckInternalLink(index)
	return prev.err != nil
}

func (mon *monitor) notifyIfChanged(event AttachEvent, changed bool) {
	if !changed {
		return
	}
	var errs []error
	for _, index := range slices.Sorted(maps.Keys(mon.devices)) {
		errs = append(errs, mon.devices[index].err)
	}
	event.Err = errors.Join(errs...)
	mon.notify(event)
}
