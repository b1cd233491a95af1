package vipctl

import (
	"math"
	"slices"
	"time"
)

// A Queue is a queueing discipline (qdisc) of an interface, or a class of one, with the settings
// that bound how long a frame waits in it. The wait matters because the fence runs before all
// queues: a frame that passes it just before the lease expires can still be queued, and leave the
// host afterwards.
type Queue struct {
	Kind   string // the name used by tc(8), such as "tbf"
	Class  bool   // true for a class, false for the qdisc itself
	Handle uint32
	Parent uint32 // the parent's handle, or RootQueue
	// Bytes and Packets are the capacity of the queue. Each is zero if the queue has no such limit
	// of its own. The current backlog is in Waiting.
	Bytes   uint64
	Packets uint64
	// Rate is the minimum send rate in bytes per second, or zero if only the interface limits the
	// rate.
	Rate  uint64
	Delay time.Duration // delay added to every frame
	QueueState
}

// RootQueue is the Parent of an interface's root qdisc.
const RootQueue = 0xffffffff

// A QueueState holds the counters of a queue.
type QueueState struct {
	Sent    uint64 // bytes sent since the queue was created
	Waiting uint64 // backlog in bytes
	Frames  uint32 // backlog in frames
}

// Empty reports whether the queue has no backlog.
func (s QueueState) Empty() bool { return s.Waiting == 0 && s.Frames == 0 }

// DrainedSince reports whether the bytes sent since the earlier sample amount to at least that
// sample's backlog. If so, and the queue preserves frame order, every frame that was waiting then
// has been sent.
func (s QueueState) DrainedSince(earlier QueueState) bool {
	return s.Sent >= earlier.Sent && s.Sent-earlier.Sent >= earlier.Waiting
}

// IsFIFO reports whether the given queues of one interface send frames in the order of arrival.
// That is the case if there are no classes and every qdisc is first-in, first-out.
func IsFIFO(queues []Queue) bool {
	return !slices.ContainsFunc(queues, func(q Queue) bool { return q.Class || !slices.Contains(fifoKinds, q.Kind) })
}

// fifoKinds lists the qdisc kinds that have a single queue and preserve its order.
var fifoKinds = []string{"tbf", "bfifo", "pfifo", "codel", "pie", "red"}

// An EgressQueueDelay is the maximum time that a frame can spend in egress queues, with the
// interface and the kind of queue that contribute most to it.
type EgressQueueDelay struct {
	For    time.Duration
	Device string
	Kind   string // kind of the qdisc that contributes most to the wait
}

// MaxQueueDelay returns the maximum time that a frame can wait in the queues of one interface,
// according to their settings. That is the longest time any queue needs to send its full capacity
// at its rate, plus all configured delays. Queues without a rate of their own add no send time,
// because they drain as fast as the interface accepts frames. maxFrameLen is the length of the
// longest frame on the interface.
func MaxQueueDelay(queues []Queue, maxFrameLen uint64) EgressQueueDelay {
	capacity := capacities(queues, maxFrameLen)
	var worst, delay EgressQueueDelay
	for i, q := range queues {
		delay.For = addSaturating(delay.For, q.Delay)
		if q.Delay > 0 {
			delay.Kind = q.Kind
		}
		if q.Rate == 0 {
			continue
		}
		if w := transmitTime(max(capacity[i], q.Waiting), q.Rate); w > worst.For {
			worst = EgressQueueDelay{For: w, Kind: q.Kind}
		}
	}
	if delay.For > worst.For {
		worst.Kind = delay.Kind
	}
	worst.For = addSaturating(worst.For, delay.For)
	return worst
}

// transmitTime returns the time needed to send bytes at rate bytes per second, rounded up and
// capped at maxDelay.
func transmitTime(bytes, rate uint64) time.Duration {
	s := float64(bytes) / float64(rate)
	if s >= maxDelay.Seconds() {
		return maxDelay
	}
	return time.Duration(math.Ceil(s * float64(time.Second)))
}

// maxDelay caps all waits. It is longer than any lease, and small enough not to overflow in sums.
const maxDelay = 24 * time.Hour

func addSaturating(a, b time.Duration) time.Duration { return min(maxDelay, a+min(b, maxDelay)) }

// maxDepth exceeds the deepest nesting of classes or interfaces that the kernel allows.
const maxDepth = 16

// capacities returns the capacity of each queue in bytes, including the queues nested in it. Only
// leaf queues hold frames themselves.
func capacities(queues []Queue, maxFrameLen uint64) []uint64 {
	parents := parentIndexes(queues)
	hasChildren := make([]bool, len(queues))
	for _, p := range parents {
		if p >= 0 {
			hasChildren[p] = true
		}
	}
	out := make([]uint64, len(queues))
	for i, q := range queues {
		if hasChildren[i] {
			continue
		}
		for idx, depth := i, 0; idx >= 0 && depth < maxDepth; idx, depth = parents[idx], depth+1 {
			out[idx] += q.capacity(maxFrameLen)
		}
	}
	return out
}

// capacity returns the smaller of the queue's own byte and packet limits, in bytes, or 0 if it has
// neither.
func (q Queue) capacity(maxFrameLen uint64) uint64 {
	packets := min(q.Packets, math.MaxUint32) * maxFrameLen
	if q.Bytes == 0 || packets == 0 {
		return max(q.Bytes, packets)
	}
	return min(q.Bytes, packets)
}

// parentIndexes returns for each queue the index of the class or qdisc that contains it, or -1 if
// there is none. If the classes of a qdisc are not listed, the qdisc itself is treated as the
// parent of the queues in those classes.
func parentIndexes(queues []Queue) []int {
	const major = 0xffff0000
	classes := map[uint32]int{}
	disciplines := map[uint32]int{}
	for i, q := range queues {
		if q.Class {
			classes[q.Handle] = i
		} else {
			disciplines[q.Handle&major] = i
		}
	}
	out := make([]int, len(queues))
	for i, q := range queues {
		parentHandle := q.Parent
		if parentHandle == RootQueue {
			parentHandle = q.Handle & major
		}
		idx, ok := classes[parentHandle]
		if !ok {
			idx, ok = disciplines[parentHandle&major]
		}
		isRootQdisc := q.Parent == RootQueue && !q.Class
		if !ok || idx == i || isRootQdisc {
			idx = -1
		}
		out[i] = idx
	}
	return out
}

// A DeviceQueues is an interface with its queues and the lower interfaces to which it passes
// frames.
type DeviceQueues struct {
	Name   string
	MTU    int
	Queues []Queue
	Below  []int // indexes of the lower interfaces
}

// QueueDelays returns the maximum egress queueing delay of each interface, by name: the wait in its
// own queues plus the wait on the slowest path through its lower interfaces. Interfaces without a
// delay are omitted. devices is keyed by interface index.
func QueueDelays(devices map[int]DeviceQueues) map[string]EgressQueueDelay {
	out := map[string]EgressQueueDelay{}
	for _, d := range devices {
		if w := egressDelay(devices, d, 0); w.For > 0 {
			out[d.Name] = w
		}
	}
	return out
}

func egressDelay(devices map[int]DeviceQueues, d DeviceQueues, depth int) EgressQueueDelay {
	const linkHeaderLen = 18 // Ethernet header with a VLAN tag, in bytes
	own := MaxQueueDelay(d.Queues, uint64(max(d.MTU, 0))+linkHeaderLen)
	own.Device = d.Name
	var below EgressQueueDelay
	for _, i := range d.Below {
		if o, ok := devices[i]; ok && depth < maxDepth {
			if w := egressDelay(devices, o, depth+1); w.For > below.For {
				below = w
			}
		}
	}
	if below.For > own.For {
		own, below = below, own
	}
	own.For = addSaturating(own.For, below.For)
	return own
}

// LowerInterfaces returns the indexes of the interfaces that a frame can traverse when it leaves
// through the interface top. They are grouped by level: the first level holds only top, and each
// further level holds the interfaces directly below the previous one.
func LowerInterfaces(devices map[int]DeviceQueues, top int) [][]int {
	var out [][]int
	for level := []int{top}; len(level) > 0 && len(out) <= maxDepth; {
		out = append(out, level)
		var next []int
		for _, i := range level {
			next = append(next, devices[i].Below...)
		}
		slices.Sort(next)
		level = slices.Compact(next)
	}
	return out
}
