// Package traffic handles the traffic that a host could still send from a virtual IP address (VIP)
// after the VIP has moved away, and the connection state that a move makes stale.
//
// [ResetConnections] and [EndConnections] terminate the VIP's connections, and
// [DeleteStaleConntrack] deletes stale connection tracking entries. [EndStaleConnections] cleans up
// on the new owner. [QueueDelays] computes how long frames can remain in egress queues, and
// [WaitForQueuedFrames] waits until they have left.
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

// QueueDelays returns, by interface name, the maximum time that a frame can wait in the egress
// queues of each interface and its lower interfaces, computed from the queue settings. It omits
// interfaces whose queues drain as fast as the interface accepts frames.
func QueueDelays(k *kernel.Kernel) (map[string]vipctl.EgressQueueDelay, error) {
	queues, err := listQueues(k, unix.RTM_GETQDISC, 0, true)
	addsDelay := func(q linkQueue) bool { return q.Rate > 0 || q.Delay > 0 || hasClasses(q.Queue) }
	if err != nil || !slices.ContainsFunc(queues, addsDelay) {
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
	return vipctl.QueueDelays(devices), nil
}

// hasClasses reports whether a qdisc sets rates per class rather than for the whole interface.
func hasClasses(q vipctl.Queue) bool { return q.Kind == "htb" || q.Kind == "hfsc" }

// A linkQueue is a queue together with the index of its interface.
type linkQueue struct {
	device int
	vipctl.Queue
}

// listQueues lists the qdiscs or classes of an interface, or of all interfaces if device is 0. With
// includeInvisible, it also lists the default qdiscs that the kernel creates inside others. It
// omits interfaces without a queue, such as those of containers.
func listQueues(k *kernel.Kernel, kind uint16, device int, includeInvisible bool) ([]linkQueue, error) {
	body := make([]byte, sizeofTcMsg)
	binary.NativeEndian.PutUint32(body[4:], uint32(device))
	return rtnetlink.Dump("queueing disciplines", func() (out []linkQueue, err error) {
		list := rtnetlink.DumpRequest(kind, body)
		if includeInvisible {
			list.Attr(tcaDumpInvisible, nil)
		}
		err = k.Dump(list, func(entry []byte) {
			device, q, ok := parseQueue(entry, kind == unix.RTM_GETTCLASS)
			isQueueless := q.Kind == "noqueue" && q.Parent == vipctl.RootQueue
			if ok && !isQueueless {
				out = append(out, linkQueue{device, q})
			}
		})
		return out, err
	})
}

// linkStack returns all interfaces by index, each with the lower interfaces to which it passes
// frames.
func linkStack(k *kernel.Kernel) (map[int]vipctl.DeviceQueues, error) {
	list, err := rtnetlink.Dump("devices", k.Netlink().LinkList)
	if err != nil {
		return nil, err
	}
	out := make(map[int]vipctl.DeviceQueues, len(list))
	for _, l := range list {
		out[l.Attrs().Index] = vipctl.DeviceQueues{Name: l.Attrs().Name, MTU: l.Attrs().MTU}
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

// stackedKinds lists the interface types whose frames leave through their parent.
var stackedKinds = []string{"vlan", "macvlan", "macvtap", "ipvlan", "ipvtap", "macsec"}

// drainPollInterval is the interval at which WaitForQueuedFrames polls queues that have not drained
// yet.
const drainPollInterval = time.Millisecond

// drainPollBackoff is the minimum ratio of the pause between two polls to the duration of a poll,
// which lists the qdiscs of all interfaces while the kernel blocks network configuration changes.
const drainPollBackoff = 3

// WaitForQueuedFrames waits until all frames currently queued on the named interfaces and their
// lower interfaces have been sent. If a queue can reorder frames, WaitForQueuedFrames waits until
// it is empty. If all queues are already empty, WaitForQueuedFrames needs only one netlink request.
// It returns an error if ctx is done first.
func WaitForQueuedFrames(ctx context.Context, k *kernel.Kernel, links []string) error {
	now, err := rootQueues(k)
	if err != nil || allEmpty(now) {
		return err
	}
	devices, err := linkStack(k)
	if err != nil {
		return err
	}
	var levels [][]int // interface indexes by depth in the interface stack, top first
	for i, d := range devices {
		if !slices.Contains(links, d.Name) {
			continue
		}
		for n, level := range vipctl.LowerInterfaces(devices, i) {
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

// drainLevel waits until the current backlog of all the given interfaces has been sent.
func drainLevel(ctx context.Context, k *kernel.Kernel, devices []int) error {
	initial, err := rootQueues(k)
	if err != nil {
		return err
	}
	pause := drainPollInterval
	for now := initial; ; {
		if !slices.ContainsFunc(devices, func(i int) bool { return !now[i].isDrained(initial[i]) }) {
			return nil
		}
		if !syncx.Sleep(ctx, pause) {
			return fmt.Errorf("wait for queues to drain: %w", ctx.Err())
		}
		start := time.Now()
		if now, err = rootQueues(k); err != nil {
			return err
		}
		pause = max(drainPollInterval, drainPollBackoff*time.Since(start))
	}
}

// A rootQueue is the state of an interface's root qdisc. Its backlog includes all nested queues.
type rootQueue struct {
	vipctl.QueueState
	ordered bool
}

func (q rootQueue) isDrained(initial rootQueue) bool {
	return q.Empty() || q.ordered && q.DrainedSince(initial.QueueState)
}

func allEmpty(queues map[int]rootQueue) bool {
	for _, q := range queues {
		if !q.Empty() {
			return false
		}
	}
	return true
}

// rootQueues returns the root qdisc of every interface that has a queue, by interface index.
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
				out[device] = rootQueue{q.QueueState, vipctl.IsFIFO(all)}
			}
		}
	}
	return out, nil
}

// WatchQueues calls changed once at the start, and then whenever a qdisc or class may have been
// added, changed or removed on any interface. It returns nil when ctx is done.
func WatchQueues(ctx context.Context, k *kernel.Kernel, changed func()) error {
	resync := func() error {
		changed()
		return nil
	}
	return rtnetlink.Subscriber{
		In:     k.InNamespace,
		Groups: []uint{unix.RTNLGRP_TC},
		Look:   resync,
		Hear: func(m syscall.NetlinkMessage) error {
			if affectsEgressQueue(m) {
				changed()
			}
			return nil
		},
	}.Run(ctx)
}

// affectsEgressQueue reports whether a notification may be about a qdisc or class that queues
// outgoing frames. The ingress and clsact qdiscs do not, and each new container can add one.
func affectsEgressQueue(m syscall.NetlinkMessage) bool {
	isQdiscOrClass := m.Header.Type >= unix.RTM_NEWQDISC && m.Header.Type <= unix.RTM_DELTCLASS
	attrs := m.Data[min(sizeofTcMsg, len(m.Data)):]
	return isQdiscOrClass && !isFilterOnly(unix.ByteSliceToString(rtnetlink.NestedAttr(attrs, tcaKind)))
}
