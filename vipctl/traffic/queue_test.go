package traffic

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

const mbit = 1_000_000 / 8

// newQueuedLAN returns two connected hosts. The first has the given root qdisc on eth0.
func newQueuedLAN(t testing.TB, q func(netlink.QdiscAttrs) netlink.Qdisc) (local, remote *nstest.Host) {
	t.Helper()
	local = nstest.New(t)
	remote = nstest.New(t)
	nstest.Connect(t, local, "eth0", remote, "eth0")
	local.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.QdiscAdd(q(netlink.QdiscAttrs{
			LinkIndex: l.Attrs().Index,
			Handle:    netlink.MakeHandle(1, 0),
			Parent:    netlink.HANDLE_ROOT,
		}))
	})
	return local, remote
}

func tbf(rate uint64, limit uint32) func(netlink.QdiscAttrs) netlink.Qdisc {
	return func(a netlink.QdiscAttrs) netlink.Qdisc {
		return &netlink.Tbf{QdiscAttrs: a, Rate: rate, Limit: limit, Buffer: netlink.Xmittime(rate, 5000)}
	}
}

func queueDelays(t testing.TB, k *kernel.Kernel) map[string]vipctl.EgressQueueDelay {
	t.Helper()
	return must.Get(QueueDelays(k))(t)
}

func TestWaits(t *testing.T) {
	local, _ := newQueuedLAN(t, tbf(20*mbit, 375_000))
	local.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkAdd(&netlink.Macvlan{
			LinkAttrs: netlink.LinkAttrs{Name: "above", ParentIndex: l.Attrs().Index},
			Mode:      netlink.MACVLAN_MODE_BRIDGE,
		})
	})
	k := open(t, local)
	want := vipctl.EgressQueueDelay{For: 150 * time.Millisecond, Device: "eth0", Kind: "tbf"}
	if got := queueDelays(t, k); len(got) != 2 || got["eth0"] != want || got["above"] != want {
		t.Errorf("QueueDelays() = %v, want %v for only eth0 and the macvlan on it", got, want)
	}
}

func TestWaitsOfClasses(t *testing.T) {
	local, _ := newQueuedLAN(t, func(a netlink.QdiscAttrs) netlink.Qdisc { return netlink.NewHtb(a) })
	k := open(t, local)
	if got := queueDelays(t, k); len(got) != 0 {
		t.Errorf("QueueDelays = %v, want none: no class has a rate", got)
	}
	local.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.ClassAdd(netlink.NewHtbClass(netlink.ClassAttrs{
			LinkIndex: l.Attrs().Index,
			Handle:    netlink.MakeHandle(1, 1),
			Parent:    netlink.MakeHandle(1, 0),
		},
			netlink.HtbClassAttrs{Rate: 8 * 10 * mbit}))
	})
	// The kernel gives a class a queue for as many frames as the device's txqueuelen.
	if got := queueDelays(t, k)["eth0"]; got.Kind != "htb" || got.For < time.Second || got.For > 2*time.Second {
		t.Errorf("QueueDelays()[eth0] = %v, want htb with about 1.2 s, for 1000 frames at 10 Mbit/s", got)
	}
}

// TestDrain checks that the initial backlog has been sent when WaitForQueuedFrames returns, however
// much traffic follows it.
func TestDrain(t *testing.T) {
	local, remote := newQueuedLAN(t, tbf(8*mbit, 200_000))
	k := open(t, local)
	in := remote.ListenPacket(t, "eth0")
	out := local.ListenPacket(t, "eth0")
	must.Do(t, kernel.PacketSocket{Conn: in}.EnableTimestamps())
	frame := func(mark byte) []byte {
		f := make([]byte, 1000)
		copy(f, bytes.Repeat([]byte{0xff}, 6))
		f[6] = 2
		f[12] = 0x88
		f[13] = 0xb5
		f[14] = mark
		return f
	}
	// The kernel enables timestamps asynchronously. Until then it stamps a frame when it is read.
	nstest.Eventually(t, "the kernel stamps frames on arrival", func() bool {
		nstest.Send(t, out, frame(3))
		time.Sleep(time.Millisecond)
		beforeRead := time.Now()
		return readArrival(t, in, frame(3)).Before(beforeRead)
	})
	const first = 60 // about 60 ms of backlog
	for range first {
		nstest.Send(t, out, frame(1))
	}
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	followed := make(chan struct{})
	go func() {
		defer close(followed)
		for ctx.Err() == nil {
			// Ignore errors, since the queue may be full.
			_, _ = out.WriteTo(frame(2), &packet.Addr{HardwareAddr: bytes.Repeat([]byte{0xff}, 6)})
			time.Sleep(500 * time.Microsecond)
		}
	}()
	must.Do(t, WaitForQueuedFrames(ctx, k, []string{"eth0"}))
	drained := time.Now()
	stop()
	<-followed
	for i := range first {
		if at := readArrival(t, in, frame(1)); at.After(drained) {
			t.Errorf("queued frame %d arrived %v after WaitForQueuedFrames returned, want it before",
				i, at.Sub(drained))
		}
	}
}

// readArrival reads frames until it finds want, and returns the kernel's timestamp for it.
// PacketSocket.Receive would replace a timestamp that is a second old with the current time.
func readArrival(t *testing.T, conn *packet.Conn, want []byte) time.Time {
	t.Helper()
	must.Do(t, conn.SetReadDeadline(time.Now().Add(long)))
	frame := make([]byte, 2048)
	control := make([]byte, 128)
	must.Do(t, must.Get(conn.SyscallConn())(t).Read(func(fd uintptr) bool {
		for {
			n, controlLen, _, _, err := unix.Recvmsg(int(fd), frame, control, 0)
			if err != nil {
				return false
			}
			if bytes.Equal(frame[:n], want) {
				control = control[:controlLen]
				return true
			}
		}
	}))
	var stamp unix.Timespec
	messages := must.Get(unix.ParseSocketControlMessage(control))(t)
	must.Get(binary.Decode(messages[0].Data, binary.NativeEndian, &stamp))(t)
	return time.Unix(stamp.Unix())
}

// TestDrainStopsWithContext checks that WaitForQueuedFrames waits for a stuck queue until the
// context is done.
func TestDrainStopsWithContext(t *testing.T) {
	local, _ := newQueuedLAN(t, tbf(1000, 100_000))
	k := open(t, local)
	out := local.ListenPacket(t, "eth0")
	for range 20 {
		nstest.Send(t, out, append(bytes.Repeat([]byte{0xff}, 12), make([]byte, 1000)...))
	}
	ctx, stop := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer stop()
	if err := WaitForQueuedFrames(ctx, k, []string{"eth0"}); err == nil {
		t.Error("WaitForQueuedFrames() with a 20 s backlog and a 20 ms timeout = nil, want an error")
	}
	if err := WaitForQueuedFrames(t.Context(), k, []string{"lo"}); err != nil {
		t.Errorf("WaitForQueuedFrames(lo) with a backlog only on eth0 = %v, want nil", err)
	}
}

func TestFollowQueues(t *testing.T) {
	local, _ := newQueuedLAN(t, tbf(20*mbit, 100_000))
	k := open(t, local)
	changes := make(chan struct{}, 1)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() {
		ended <- WatchQueues(ctx, k, func() {
			select {
			case changes <- struct{}{}:
			default:
			}
		})
	}()
	nstest.Eventually(t, "WatchQueues makes its initial call", func() bool { return len(changes) > 0 })
	<-changes
	limit := uint32(100_000)
	nstest.Eventually(t, "WatchQueues reports a changed qdisc", func() bool {
		limit++
		local.Run(t, func() error {
			l, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			return netlink.QdiscReplace(tbf(20*mbit, limit)(netlink.QdiscAttrs{
				LinkIndex: l.Attrs().Index,
				Handle:    netlink.MakeHandle(1, 0),
				Parent:    netlink.HANDLE_ROOT,
			}))
		})
		select {
		case <-changes:
			return true
		case <-time.After(10 * time.Millisecond):
			return false
		}
	})
	stop()
	if err := <-ended; err != nil {
		t.Errorf("WatchQueues() after cancellation = %v, want nil", err)
	}
}

func TestOnlyEgressQueuesCauseAMeasurement(t *testing.T) {
	for kind, want := range map[string]bool{"tbf": true, "noqueue": true, "": true, "clsact": false, "ingress": false} {
		m := syscall.NetlinkMessage{
			Header: syscall.NlMsghdr{Type: syscall.RTM_NEWQDISC},
			Data:   append(make([]byte, sizeofTcMsg), attribute(tcaKind, []byte(kind+"\x00"))...),
		}
		if got := affectsEgressQueue(m); got != want {
			t.Errorf("affectsEgressQueue(new qdisc %q) = %t, want %t", kind, got, want)
		}
	}
}

// attribute encodes a netlink attribute.
func attribute(kind uint16, value []byte) []byte {
	b := binary.NativeEndian.AppendUint16(nil, uint16(4+len(value)))
	b = append(binary.NativeEndian.AppendUint16(b, kind), value...)
	return append(b, make([]byte, -len(b)&3)...)
}

// encode returns the dump entry of a root qdisc on interface 2 with the given options.
func encode(kind string, options ...[]byte) []byte {
	b := make([]byte, sizeofTcMsg)
	binary.NativeEndian.PutUint32(b[4:], 2)
	binary.NativeEndian.PutUint32(b[8:], 0x10000)
	binary.NativeEndian.PutUint32(b[12:], vipctl.RootQueue)
	return slices.Concat(b, attribute(tcaKind, append([]byte(kind), 0)),
		attribute(tcaOptions, slices.Concat(options...)))
}

// TestParseQueue parses entries built from the definitions in pkt_sched.h, to cover qdiscs that the
// test machine's kernel may lack.
func TestParseQueue(t *testing.T) {
	t.Parallel()
	word := binary.NativeEndian.AppendUint32
	long := binary.NativeEndian.AppendUint64
	netem := make([]byte, 24)
	binary.NativeEndian.PutUint32(netem[4:], 1000)
	for name, tt := range map[string]struct {
		m    []byte
		want vipctl.Queue
	}{
		"cake": {encode("cake", attribute(2, long(nil, 20*mbit)), attribute(7, word(nil, 100_000))),
			vipctl.Queue{Rate: 20 * mbit, Bytes: 4 << 20}},
		"netem": {encode("netem", netem, attribute(10, long(nil, uint64(30*time.Millisecond))),
			attribute(11, long(nil, uint64(time.Millisecond)))),
			vipctl.Queue{Packets: 1000, Delay: 34 * time.Millisecond}},
		"fq": {encode("fq", attribute(1, word(nil, 10_000)), attribute(7, word(nil, 1<<32-1))),
			vipctl.Queue{Packets: 10_000}},
	} {
		tt.want.Kind = name
		tt.want.Handle = 0x10000
		tt.want.Parent = vipctl.RootQueue
		if device, got, ok := parseQueue(tt.m, false); !ok || device != 2 || got != tt.want {
			t.Errorf("parseQueue(%s) = %d, %+v, %v; want 2, %+v, true", name, device, got, ok, tt.want)
		}
	}
}

// FuzzQueue checks that any kernel reply yields a wait that can safely be added to a lease.
func FuzzQueue(f *testing.F) {
	for _, kind := range []string{"tbf", "htb", "cake", "netem", "fq_codel", "sfq", "hfsc"} {
		f.Add(encode(kind, make([]byte, 60)), false)
		f.Add(encode(kind, bytes.Repeat([]byte{0xff}, 60)), true)
	}
	f.Fuzz(func(t *testing.T, data []byte, class bool) {
		_, q, ok := parseQueue(data, class)
		if !ok {
			return
		}
		if w := vipctl.MaxQueueDelay([]vipctl.Queue{q}, 1518); w.For < 0 || w.For > 24*time.Hour {
			t.Errorf("MaxQueueDelay(%+v) = %v, want 0 to 24h", q, w.For)
		}
	})
}
