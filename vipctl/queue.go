package vipctl

import (
	"math"
	"slices"
	"time"
)

// A Queue is one queueing discipline of a device, or one class of it, with the settings that limit how long a frame
// waits there. The fence comes before all queues. A frame that it let pass just before a deadline leaves the host when
// the queues let it.
type Queue struct {
	Kind   string // as tc names it
	Class  bool   // it is a class of that kind, and not the discipline itself
	Handle uint32
	Parent uint32 // a handle, or RootQueue
	// Bytes and Packets are the most that it holds. Each is zero if the queue has no such limit of its own. Waiting has
	// what it really holds.
	Bytes   uint64
	Packets uint64
	Rate    uint64        // how many bytes it sends in a second, at least; zero if it sends as many as the device takes
	Delay   time.Duration // how long it holds every frame back
	QueueState
}

// RootQueue is the parent of a device's outermost queueing discipline.
const RootQueue = 0xffffffff

// A QueueState says what a queue has sent and what it holds.
type QueueState struct {
	Sent    uint64 // bytes, since it was made
	Waiting uint64 // bytes that are in it
	Frames  uint32 // that are in it
}

// Empty reports whether nothing waits.
func (s QueueState) Empty() bool { return s.Waiting == 0 && s.Frames == 0 }

// Passed reports whether as many bytes have been sent since an earlier look as were waiting
// then. In a queue that keeps the order of frames, those are gone.
func (s QueueState) Passed(earlier QueueState) bool {
	return s.Sent >= earlier.Sent && s.Sent-earlier.Sent >= earlier.Waiting
}

// KeepsOrder reports whether frames leave these queues of one device in the order in which they came. They do if the
// queues follow one another, and no frame can overtake another one in any of them.
func KeepsOrder(queues []Queue) bool {
	return !slices.ContainsFunc(queues, func(q Queue) bool { return q.Class || !slices.Contains(fifoKinds, q.Kind) })
}

// inOrder has the kinds of disciplines that have only one queue and keep its order.
var fifoKinds = []string{"tbf", "bfifo", "pfifo", "codel", "pie", "red"}

// A Wait says how long a frame may wait at most, and in which kind of queue.
type Wait struct {
	For    time.Duration
	Device string
	Kind   string // of the queue that counts most
}

// LongestWait returns how long a frame can wait in the queues of one device, by their settings. That is the time that
// it takes to send what they can hold at the rate that they keep. Queues without a rate of their own do not count,
// because they are emptied as fast as the device takes frames. frame is the length of the longest frame that the device
// takes.
func LongestWait(queues []Queue, maxFrameLen uint64) Wait {
	capacity := capacities(queues, maxFrameLen)
	var worst, delay Wait
	for i, q := range queues {
		delay.For = addSaturating(delay.For, q.Delay)
		if q.Delay > 0 {
			delay.Kind = q.Kind
		}
		if q.Rate == 0 {
			continue
		}
		if w := transmitTime(max(capacity[i], q.Waiting), q.Rate); w > worst.For {
			worst = Wait{For: w, Kind: q.Kind}
		}
	}
	if delay.For > worst.For {
		worst.Kind = delay.Kind
	}
	worst.For = addSaturating(worst.For, delay.For)
	return worst
}

// sendingTime returns how long it takes to send so many bytes, rounded up, or longestTime if it takes for ever.
func transmitTime(bytes, rate uint64) time.Duration {
	s := float64(bytes) / float64(rate)
	if s >= maxWait.Seconds() {
		return maxWait
	}
	return time.Duration(math.Ceil(s * float64(time.Second)))
}

// longestTime is longer than any lease, and can be added to others.
const maxWait = 24 * time.Hour

func addSaturating(a, b time.Duration) time.Duration { return min(maxWait, a+min(b, maxWait)) }

// maxDepth is deeper than the kernel lets classes and devices be.
const maxDepth = 16

// rooms returns how many bytes each queue can hold together with those within it. A queue that has others within it
// holds nothing itself.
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

// room is the smaller of the queue's own limits.
func (q Queue) capacity(maxFrameLen uint64) uint64 {
	packets := min(q.Packets, math.MaxUint32) * maxFrameLen
	if q.Bytes == 0 || packets == 0 {
		return max(q.Bytes, packets)
	}
	return min(q.Bytes, packets)
}

// parentsOf returns for each queue the class or discipline in which it is, or -1 if there is none. If the classes of a
// discipline are not listed, the discipline itself counts as the parent of the queues in them.
func parentIndexes(queues []Queue) []int {
	const major = 0xffff0000
	classes, disciplines := map[uint32]int{}, map[uint32]int{}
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
		if !ok || idx == i || q.Parent == RootQueue && !q.Class {
			idx = -1
		}
		out[i] = idx
	}
	return out
}

// A QueuedDevice is a device with its queues, and with the devices to which its frames go on.
type QueuedDevice struct {
	Name   string
	MTU    int
	Queues []Queue
	Below  []int // by number
}

// Waits returns how long a frame can wait on its way out by each device: first in its own queues, and then in those of
// the slowest way further down. Devices without a wait are left out.
func Waits(devices map[int]QueuedDevice) map[string]Wait {
	out := map[string]Wait{}
	for _, d := range devices {
		if w := egressWait(devices, d, 0); w.For > 0 {
			out[d.Name] = w
		}
	}
	return out
}

func egressWait(devices map[int]QueuedDevice, d QueuedDevice, depth int) Wait {
	const linkHeaderLen = 18 // bytes of the frame's header, with a VLAN tag
	own := LongestWait(d.Queues, uint64(max(d.MTU, 0))+linkHeaderLen)
	own.Device = d.Name
	var below Wait
	for _, i := range d.Below {
		if o, ok := devices[i]; ok && depth < maxDepth {
			if w := egressWait(devices, o, depth+1); w.For > below.For {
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

// Stack returns the devices through which frames go that leave by one device, from the top. Devices that a frame can
// reach after equally many others are together.
func Stack(devices map[int]QueuedDevice, top int) [][]int {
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
