package vipctl

import (
	"maps"
	"slices"
	"testing"
	"time"
)

const mbit = 1_000_000 / 8

func TestLongestWait(t *testing.T) {
	t.Parallel()
	const frame = 1518
	root := func(q Queue) Queue {
		q.Handle = 0x10000
		q.Parent = RootQueue
		return q
	}
	for name, tt := range map[string]struct {
		queues []Queue
		want   time.Duration
	}{
		"no queues":     {},
		"no rate limit": {[]Queue{root(Queue{Kind: "fq_codel", Packets: 10240, Bytes: 32 << 20})}, 0},
		"a limit in bytes": {
			[]Queue{root(Queue{Kind: "tbf", Bytes: 375_000, Rate: 20 * mbit})},
			150 * time.Millisecond,
		},
		"backlog above the limit": {
			[]Queue{root(Queue{
				Kind:       "tbf",
				Bytes:      375_000,
				Rate:       20 * mbit,
				QueueState: QueueState{Waiting: 500_000},
			})},
			200 * time.Millisecond,
		},
		"nested queue": {[]Queue{
			root(Queue{Kind: "tbf", Bytes: 375_000, Rate: 20 * mbit}),
			{Kind: "pfifo", Handle: 0x20000, Parent: 0x10001, Packets: 1000},
		}, 607200 * time.Microsecond},
		"the smaller of two limits": {[]Queue{
			root(Queue{Kind: "tbf", Bytes: 375_000, Rate: 20 * mbit}),
			{Kind: "fq_codel", Handle: 0x20000, Parent: 0x10001, Packets: 1000, Bytes: 250_000},
		}, 100 * time.Millisecond},
		"the slowest class": {[]Queue{
			root(Queue{Kind: "htb"}),
			{Kind: "htb", Class: true, Handle: 0x10001, Parent: RootQueue, Rate: 100 * mbit},
			{Kind: "htb", Class: true, Handle: 0x10010, Parent: 0x10001, Rate: 80 * mbit},
			{Kind: "htb", Class: true, Handle: 0x10020, Parent: 0x10001, Rate: 10 * mbit},
			{Kind: "bfifo", Handle: 0x20000, Parent: 0x10010, Bytes: 1_000_000},
			{Kind: "bfifo", Handle: 0x30000, Parent: 0x10020, Bytes: 1_000_000},
		}, 800 * time.Millisecond},
		"parent slower than its classes": {[]Queue{
			root(Queue{Kind: "htb"}),
			{Kind: "htb", Class: true, Handle: 0x10001, Parent: RootQueue, Rate: 10 * mbit},
			{Kind: "htb", Class: true, Handle: 0x10010, Parent: 0x10001, Rate: 10 * mbit},
			{Kind: "htb", Class: true, Handle: 0x10020, Parent: 0x10001, Rate: 10 * mbit},
			{Kind: "bfifo", Handle: 0x20000, Parent: 0x10010, Bytes: 1_000_000},
			{Kind: "bfifo", Handle: 0x30000, Parent: 0x10020, Bytes: 1_000_000},
		}, 1600 * time.Millisecond},
		"netem delay": {
			[]Queue{root(Queue{Kind: "netem", Packets: 1000, Delay: 30 * time.Millisecond})},
			30 * time.Millisecond,
		},
		"rate near zero": {[]Queue{root(Queue{Kind: "tbf", Bytes: 1 << 40, Rate: 1})}, maxDelay},
		"its own parent": {
			[]Queue{{Kind: "tbf", Handle: 0x10000, Parent: 0x10001, Bytes: 125_000, Rate: 10 * mbit}},
			100 * time.Millisecond,
		},
		"cyclic parents": {[]Queue{
			{Kind: "htb", Class: true, Handle: 0x10001, Parent: 0x10002, Rate: mbit},
			{Kind: "htb", Class: true, Handle: 0x10002, Parent: 0x10001, Rate: mbit},
		}, 0},
	} {
		if got := MaxQueueDelay(tt.queues, frame); got.For != tt.want {
			t.Errorf("%s: MaxQueueDelay() = %v (qdisc %q), want %v", name, got.For, got.Kind, tt.want)
		}
	}
}

func TestWaitsOfStackedDevices(t *testing.T) {
	t.Parallel()
	shaped := func(bytes uint64) []Queue {
		return []Queue{{Kind: "tbf", Handle: 0x10000, Parent: RootQueue, Bytes: bytes, Rate: 1_000_000}}
	}
	devices := map[int]DeviceQueues{
		1: {Name: "lo"},
		2: {Name: "eth0", Queues: shaped(20_000)},
		3: {Name: "eth1", Queues: shaped(30_000)},
		4: {Name: "bond0", Below: []int{2, 3}},
		5: {Name: "bond0.7", Below: []int{4}, Queues: shaped(100_000)},
		6: {Name: "ring", Below: []int{6}},
	}
	got := QueueDelays(devices)
	want := map[string]EgressQueueDelay{
		"eth0": {20 * time.Millisecond, "eth0", "tbf"}, "eth1": {30 * time.Millisecond, "eth1", "tbf"},
		"bond0": {30 * time.Millisecond, "eth1", "tbf"}, "bond0.7": {130 * time.Millisecond, "bond0.7", "tbf"},
	}
	if !maps.Equal(got, want) {
		t.Errorf("QueueDelays = %v, want %v", got, want)
	}
	if got := LowerInterfaces(devices, 5); !slices.EqualFunc(got, [][]int{{5}, {4}, {2, 3}}, slices.Equal) {
		t.Errorf("LowerInterfaces = %v, want the VLAN, the bond, and the bond's two devices together", got)
	}
}

func TestQueueStatePassed(t *testing.T) {
	t.Parallel()
	then := QueueState{Sent: 1000, Waiting: 500, Frames: 1}
	for name, tt := range map[string]struct {
		now  QueueState
		want bool
	}{
		"nothing sent":              {then, false},
		"backlog partly sent":       {QueueState{Sent: 1499, Waiting: 900, Frames: 2}, false},
		"backlog sent, more queued": {QueueState{Sent: 1500, Waiting: 900, Frames: 2}, true},
		"queue recreated":           {QueueState{Sent: 10, Waiting: 10, Frames: 1}, false},
	} {
		if got := tt.now.DrainedSince(then); got != tt.want {
			t.Errorf("%s: DrainedSince = %v, want %v", name, got, tt.want)
		}
	}
	if !IsFIFO([]Queue{{Kind: "tbf"}, {Kind: "bfifo"}}) || IsFIFO([]Queue{{Kind: "tbf"}, {Kind: "fq_codel"}}) ||
		IsFIFO([]Queue{{Kind: "htb"}}) {
		t.Error("IsFIFO() is wrong for one of tbf+bfifo, tbf+fq_codel and htb; want true, false, false")
	}
}
