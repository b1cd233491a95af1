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
	if err != nil || !slices.ContainsFunc(queues, func(q linkQueue) bool { return q.Rate > 0 || q.Delay > 0 || hasClasses(q.Queue) }) {
		return nil, err
	}
	devices, err := linkStack(k)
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
type linkQueue struct {
	device int
	vipctl.Queue
}

// listQueues lists the disciplines or classes of a device, or of all devices if that is 0. With all it includes those that the kernel
// has made by itself within others.
func listQueues(k *kernel.Kernel, kind uint16, device int, includeInvisible bool) ([]linkQueue, error) {
	body := make([]byte, sizeofTcMsg)
	binary.NativeEndian.PutUint32(body[4:], uint32(device))
	return rtnetlink.Dump("queueing disciplines", func() (out []linkQueue, err error) {
		list := rtnetlink.List(kind, body)
		if includeInvisible {
			list.Attr(tcaDumpInvisible, nil)
		}
		err = k.Ask(list, func(entry []byte) {
			if device, q, ok := parseQueue(entry, kind == unix.RTM_GETTCLASS); ok {
				out = append(out, linkQueue{device, q})
			}
		})
		return out, err
	})
}

// stacked returns for every device the devices to which its frames go on.
func linkStack(k *kernel.Kernel) (map[int]vipctl.QueuedDevice, error) {
	list, err := rtnetlink.Dump("devices", k.Netlink().LinkList)
	if err != nil {
		return nil, err
	}
	out := make(map[int]vipctl.QueuedDevice, len(list))
	for _, l := range list {
		out[l.Attrs().Index] = vipctl.QueuedDevice{Name: l.Attrs().Name, MTU: l.Attrs().MTU}
	}
	addLower := func(above, below int) {
		if d, ok := out[above]; ok {
			d.Below = append(d.Below, below)
			out[above] = d
		}
	}
	for _, l := range list {
		a := l.Attrs()
		if a.MasterIndex != 0 {
			addLower(a.MasterIndex, a.Index)
		}
		if a.ParentIndex != 0 && a.NetNsID < 0 && slices.Contains(stackedKinds, l.Type()) {
			addLower(a.Index, a.ParentIndex)
		}
	}
	return out, nil
}

// standOn has the kinds of devices whose frames leave by their parent.
var stackedKinds = []string{"vlan", "macvlan", "macvtap", "ipvlan", "ipvtap", "macsec"}

// drainStep is the time between two looks at queues that are not empty yet.
const drainPollInterval = time.Millisecond

// Drain returns when everything has left that waits now in the queues of the devices, or when ctx ends. If frames can overtake
// each other, it waits until the queues are empty. For empty queues one question to the kernel is enough.
func Drain(ctx context.Context, k *kernel.Kernel, links []string) error {
	now, err := rootQueues(k)
	if err != nil || allEmpty(now) {
		return err
	}
	devices, err := linkStack(k)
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
		if err := drainLevel(ctx, k, level); err != nil {
			return err
		}
	}
	return nil
}

// drainOne waits for several devices at once.
func drainLevel(ctx context.Context, k *kernel.Kernel, devices []int) error {
	initial, err := rootQueues(k)
	if err != nil {
		return err
	}
	for now := initial; ; {
		if !slices.ContainsFunc(devices, func(i int) bool { return !now[i].isDrained(initial[i]) }) {
			return nil
		}
		if !syncx.Sleep(ctx, drainPollInterval) {
			return fmt.Errorf("wait for queues to drain: %w", ctx.Err())
		}
		if now, err = rootQueues(k); err != nil {
			return err
		}
	}
}

// An outlet is the outermost queue of a device. Its length includes all queues within it.
type rootQueue struct {
	vipctl.QueueState
	ordered bool
}

func (q rootQueue) isDrained(initial rootQueue) bool {
	return q.Empty() || q.ordered && q.Passed(initial.QueueState)
}

func allEmpty(queues map[int]rootQueue) bool {
	for _, q := range queues {
		if !q.Empty() {
			return false
		}
	}
	return true
}

// outermost returns the outermost queues of all devices.
func rootQueues(k *kernel.Kernel) (map[int]rootQueue, error) {
	queues, err := listQueues(k, unix.RTM_GETQDISC, 0, false)
	if err != nil {
		return nil, err
	}
	byLink := map[int][]vipctl.Queue{}
	for _, q := range queues {
		byLink[q.device] = append(byLink[q.device], q.Queue)
	}
	out := map[int]rootQueue{}
	for device, all := range byLink {
		for _, q := range all {
			if q.Parent == vipctl.RootQueue {
				out[device] = rootQueue{q.QueueState, vipctl.KeepsOrder(all)}
			}
		}
	}
	return out, nil
}

// FollowQueues calls changed whenever a queueing discipline or a class may have been made, changed or removed on any device. It
// also does so at its start. It returns nil when ctx ends.
func FollowQueues(ctx context.Context, k *kernel.Kernel, changed func()) error {
	resync := func() error {
		changed()
		return nil
	}
	return rtnetlink.Follower{In: k.In, Groups: []uint{unix.RTNLGRP_TC}, Look: resync, Hear: func(m syscall.NetlinkMessage) error {
		if m.Header.Type >= unix.RTM_NEWQDISC && m.Header.Type <= unix.RTM_DELTCLASS {
			changed()
		}
		return nil
	}}.Run(ctx)
}
