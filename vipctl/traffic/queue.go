// Package traffic deals with what a host may still send as an address that has left it: it ends connections, and waits for frames
// in queues.
package traffic

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
	"github.com/quorate/quorate/vipctl/rtnetlink"
)

// Waits returns for each device how long a frame can wait on its way out, in the queues of this device and of those below it. It
// computes that from their settings. It leaves out devices whose queues are emptied as fast as the device takes frames.
func Waits(k *kernel.Kernel) (map[string]vipctl.Wait, error) {
	queues, err := listQueues(k, unix.RTM_GETQDISC, 0, true)
	if err != nil || !slices.ContainsFunc(queues, func(q queued) bool { return q.Rate > 0 || q.Delay > 0 || hasClasses(q.Queue) }) {
		return nil, err
	}
	devices, err := stacked(k)
	if err != nil {
		return nil, err
	}
	for _, q := range queues {
		if hasClasses(q.Queue) {
			classes, err := listQueues(k, unix.RTM_GETTCLASS, q.device, false)
			if err != nil {
				return nil, err
			}
			queues = append(queues, classes...)
		}
	}
	for _, q := range queues {
		if d, ok := devices[q.device]; ok {
			d.Queues = append(d.Queues, q.Queue)
			devices[q.device] = d
		}
	}
	return vipctl.Waits(devices), nil
}

// hasClasses reports whether a discipline sets rates for classes and not for the whole device.
func hasClasses(q vipctl.Queue) bool { return q.Kind == "htb" || q.Kind == "hfsc" }

// A queued is a queue of the device with this number.
type queued struct {
	device int
	vipctl.Queue
}

// listQueues lists the disciplines or classes of a device, or of all devices if that is 0. With all it includes those that the kernel
// has made by itself within others.
func listQueues(k *kernel.Kernel, kind uint16, device int, all bool) ([]queued, error) {
	body := make([]byte, sizeofTcMsg)
	binary.NativeEndian.PutUint32(body[4:], uint32(device))
	return rtnetlink.Dump("queueing disciplines", func() (out []queued, err error) {
		list := rtnetlink.List(kind, body)
		if all {
			list.Attr(tcaDumpInvisible, nil)
		}
		err = k.Ask(list, func(entry []byte) {
			if device, q, ok := queueOf(entry, kind == unix.RTM_GETTCLASS); ok {
				out = append(out, queued{device, q})
			}
		})
		return out, err
	})
}

// stacked returns for every device the devices to which its frames go on.
func stacked(k *kernel.Kernel) (map[int]vipctl.QueuedDevice, error) {
	list, err := rtnetlink.Dump("devices", k.Netlink().LinkList)
	if err != nil {
		return nil, err
	}
	out := make(map[int]vipctl.QueuedDevice, len(list))
	for _, l := range list {
		out[l.Attrs().Index] = vipctl.QueuedDevice{Name: l.Attrs().Name, MTU: l.Attrs().MTU}
	}
	goesOnTo := func(above, below int) {
		if d, ok := out[above]; ok {
			d.Below = append(d.Below, below)
			out[above] = d
		}
	}
	for _, l := range list {
		a := l.Attrs()
		if a.MasterIndex != 0 {
			goesOnTo(a.MasterIndex, a.Index)
		}
		if a.ParentIndex != 0 && a.NetNsID < 0 && slices.Contains(standOn, l.Type()) {
			goesOnTo(a.Index, a.ParentIndex)
		}
	}
	return out, nil
}

// standOn has the kinds of devices whose frames leave by their parent.
var standOn = []string{"vlan", "macvlan", "macvtap", "ipvlan", "ipvtap", "macsec"}

// drainStep is the time between two looks at queues that are not empty yet.
const drainStep = time.Millisecond

// Drain returns when everything has left that waits now in the queues of the devices, or when ctx ends. If frames can overtake
// each other, it waits until the queues are empty. For empty queues one question to the kernel is enough.
func Drain(ctx context.Context, k *kernel.Kernel, links []string) error {
	now, err := outermost(k)
	if err != nil || allEmpty(now) {
		return err
	}
	devices, err := stacked(k)
	if err != nil {
		return err
	}
	var levels [][]int // the frames of one level go on to the next
	for i, d := range devices {
		if !slices.Contains(links, d.Name) {
			continue
		}
		for n, level := range vipctl.Stack(devices, i) {
			if n == len(levels) {
				levels = append(levels, nil)
			}
			levels[n] = append(levels[n], level...)
		}
	}
	for _, level := range levels {
		if err := drainOne(ctx, k, level); err != nil {
			return err
		}
	}
	return nil
}

// drainOne waits for several devices at once.
func drainOne(ctx context.Context, k *kernel.Kernel, devices []int) error {
	then, err := outermost(k)
	if err != nil {
		return err
	}
	for now := then; ; {
		if !slices.ContainsFunc(devices, func(i int) bool { return !now[i].drained(then[i]) }) {
			return nil
		}
		if !syncx.After(ctx, drainStep) {
			return fmt.Errorf("wait for queues to drain: %w", ctx.Err())
		}
		if now, err = outermost(k); err != nil {
			return err
		}
	}
}

// An outlet is the outermost queue of a device. Its length includes all queues within it.
type outlet struct {
	vipctl.QueueState
	ordered bool
}

func (o outlet) drained(then outlet) bool { return o.Empty() || o.ordered && o.Passed(then.QueueState) }

func allEmpty(outlets map[int]outlet) bool {
	for _, o := range outlets {
		if !o.Empty() {
			return false
		}
	}
	return true
}

// outermost returns the outermost queues of all devices.
func outermost(k *kernel.Kernel) (map[int]outlet, error) {
	queues, err := listQueues(k, unix.RTM_GETQDISC, 0, false)
	if err != nil {
		return nil, err
	}
	of := map[int][]vipctl.Queue{}
	for _, q := range queues {
		of[q.device] = append(of[q.device], q.Queue)
	}
	out := map[int]outlet{}
	for device, all := range of {
		for _, q := range all {
			if q.Parent == vipctl.RootQueue {
				out[device] = outlet{q.QueueState, vipctl.KeepsOrder(all)}
			}
		}
	}
	return out, nil
}

// FollowQueues calls changed whenever a queueing discipline or a class may have been made, changed or removed on any device. It
// also does so at its start. It returns nil when ctx ends.
func FollowQueues(ctx context.Context, k *kernel.Kernel, changed func()) error {
	look := func() error {
		changed()
		return nil
	}
	return rtnetlink.Follower{In: k.In, Groups: []uint{unix.RTNLGRP_TC}, Look: look, Hear: func(m syscall.NetlinkMessage) error {
		if m.Header.Type >= unix.RTM_NEWQDISC && m.Header.Type <= unix.RTM_DELTCLASS {
			changed()
		}
		return nil
	}}.Run(ctx)
}
