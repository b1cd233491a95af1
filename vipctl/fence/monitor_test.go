package fence

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// kept collects the notifications of a running Monitor.
type kept struct {
	mu       sync.Mutex
	attached map[string]bool
	again    map[string]bool
	err      error
	errs     int // number of notifications with an error
	notified bool
}

// keep runs Monitor until the test ends, and waits for its first full scan. With the interval seldom,
// that is the only scan, and Monitor depends on the kernel's notifications.
func keep(t *testing.T, f *Fence, every time.Duration) *kept {
	t.Helper()
	k := &kept{attached: map[string]bool{}, again: map[string]bool{}}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- f.Monitor(ctx, every, k.take) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Keep: %v", err)
		}
	})
	nstest.Eventually(t, "the first scan has finished", func() bool {
		k.mu.Lock()
		defer k.mu.Unlock()
		return k.notified
	})
	return k
}

const seldom = time.Hour

func (k *kept) take(n AttachEvent) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.notified = true
	for _, d := range n.Attached {
		k.attached[d] = true
	}
	for _, d := range n.Again {
		k.again[d] = true
	}
	if k.err = n.Err; n.Err != nil {
		k.errs++
	}
}

func (k *kept) problem() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.err
}

func (k *kept) saidAgain(device string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.again[device]
}

func covers(t *testing.T, f *Fence, device string) bool {
	t.Helper()
	got := must.Get(f.Attached())(t)
	return slices.Contains(got, device)
}

// alter changes a device of a host.
func alter(t *testing.T, h *nstest.Host, name string, change func(netlink.Link) error) {
	t.Helper()
	h.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		return change(l)
	})
}

// foreign attaches a program of somebody else on both sides of a device, where loaders of others
// put theirs. It has no name, lets everything pass and ends the chain.
func foreign(t *testing.T, h *nstest.Host, f *Fence, name string) {
	t.Helper()
	h.Run(t, func() error {
		prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{Type: ebpf.SchedCLS, License: "MIT",
			Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()}})
		if err != nil {
			return err
		}
		defer prog.Close()
		d := deviceNamed(t, h, name)
		for _, dir := range directions {
			if f.Kind() == TCX {
				err = f.attacher.attach(d, dir, prog, "other")
			} else {
				err = netlink.FilterReplace(&netlink.BpfFilter{
					FilterAttrs: netlink.FilterAttrs{LinkIndex: d.index, Parent: clsact{}.parentHandle(dir),
						Handle: netlink.MakeHandle(0, 1), Priority: 1, Protocol: unix.ETH_P_ALL},
					Fd: prog.FD(), Name: "other", DirectAction: true})
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// TestKeep checks that the fence is attached to a new interface on the kernel's notification, and
// reattached to an interface that lost it.
func TestKeep(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		holder, asker := pair(t)
		f := open(t, holder, kind)
		every := seldom
		if kind == TCX {
			every = 50 * time.Millisecond // of programs the kernel tells nobody
		}
		k := keep(t, f, every)
		set(t, f, vip4, 0)
		nstest.Connect(t, holder, "late0", asker, "late0")
		nstest.Eventually(t, "late0 has the fence", func() bool { return covers(t, f, "late0") })
		if _, ok := nstest.ProbeAddr(t, asker.ListenPacket(t, "late0"), asker.MAC(t, "late0"), vip4, short); ok {
			t.Error("answers on late0")
		}

		foreign(t, holder, f, "eth0")
		nstest.Eventually(t, "the fence goes before another program", func() bool {
			return covers(t, f, "eth0") && k.saidAgain("eth0")
		})
		if n := attachedTo(t, holder, f.attacher, deviceNamed(t, holder, "eth0"), ingress); n != 2 {
			t.Errorf("%d programs on eth0, want the fence and the other one", n)
		}
		if _, ok := nstest.ProbeAddr(t, asker.ListenPacket(t, "eth0"), asker.MAC(t, "eth0"), vip4, short); ok {
			t.Error("answers on eth0")
		}

		holder.Run(t, func() error {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.detachDevice(deviceNamed(t, holder, "late0"))
		})
		nstest.Eventually(t, "late0 has the fence again", func() bool {
			return covers(t, f, "late0") && k.saidAgain("late0")
		})
		if err := k.problem(); err != nil {
			t.Error(err)
		}
	})
}

// TestSurvivesReplacementOfHandleOne: with clsact, who replaces the filter of handle 1 at
// preference 1 does not take the fence away by that.
func TestSurvivesReplacementOfHandleOne(t *testing.T) {
	holder, _ := pair(t)
	f := open(t, holder, Clsact)
	cover(t, f)
	foreign(t, holder, f, "eth0")
	if n := attachedTo(t, holder, f.attacher, deviceNamed(t, holder, "eth0"), ingress); n != 2 {
		t.Errorf("%d programs on eth0, want the fence and the other one", n)
	}
}

// TestFencesSideBySide checks that the fences of two daemons do not displace each other.
func TestFencesSideBySide(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		holder, _ := pair(t)
		f := open(t, holder, kind)
		cover(t, f)
		var other *Fence
		holder.Run(t, func() (err error) {
			other, err = Open(Options{Tag: "0", kind: kind})
			return err
		})
		t.Cleanup(func() { other.Close() })
		cover(t, other)
		if got := cover(t, f); len(got) != 0 {
			t.Errorf("covered again: %v", got)
		}
	})
}

// TestChurn creates and deletes interfaces faster than they can be listed, and expects no error.
func TestChurn(t *testing.T) {
	eachKind(t, func(t *testing.T, kind Kind) {
		holder, inside := pair(t)
		f := open(t, holder, kind)
		k := keep(t, f, 5*time.Millisecond)
		const rounds, stay = 100, 20
		for i := range rounds {
			container(t, holder, inside, fmt.Sprintf("c%d", i))
			if i >= stay {
				alter(t, holder, fmt.Sprintf("c%d", i-stay), netlink.LinkDel)
			}
		}
		k.mu.Lock()
		if k.errs > 0 {
			t.Errorf("%d times a device was said to be without the fence, last %v", k.errs, k.err)
		}
		k.mu.Unlock()
		nstest.Eventually(t, "all that stayed have the fence", func() bool {
			got, err := f.Attached()
			return err == nil && len(got) == stay+2
		})
	})
}

// container makes a device as a container runtime does, and waits for nothing.
func container(t *testing.T, h, inside *nstest.Host, name string) {
	t.Helper()
	h.Run(t, func() error {
		if err := netlink.LinkAdd(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: name,
			PeerNamespace: netlink.NsFd(inside.Fd())}); err != nil {
			return err
		}
		return nstest.SetLinkUp(name)
	})
}

func addIngress(t *testing.T, h *nstest.Host, name string) (err error) {
	t.Helper()
	alter(t, h, name, func(l netlink.Link) error {
		err = netlink.QdiscAdd(ingressQdisc(l))
		return nil
	})
	return err
}

func delIngress(l netlink.Link) error { return netlink.QdiscDel(ingressQdisc(l)) }

func ingressQdisc(l netlink.Link) netlink.Qdisc {
	return &netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: l.Attrs().Index, Handle: netlink.MakeHandle(0xffff, 0), Parent: netlink.HANDLE_INGRESS}}
}

// TestGuestOnABridge checks that with clsact, a container's bridge port stays free for bandwidth
// limiters, and that the container still gets no replies from a fenced VIP.
func TestGuestOnABridge(t *testing.T) {
	holder := nstest.New(t)
	guest := nstest.New(t)
	holder.Run(t, func() error { return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}) })
	alter(t, holder, "br0", func(netlink.Link) error { return nstest.SetLinkUp("br0") })
	for _, prefix := range []string{"192.0.2.1/24", "2001:db8::1/64", vip4.String() + "/24", vip6.String() + "/64"} {
		holder.AddAddr(t, "br0", prefix)
	}
	f := open(t, holder, Clsact)
	keep(t, f, seldom)
	nstest.Connect(t, holder, "port0", guest, "eth0")
	nstest.Eventually(t, "port0 has the fence while it is on no bridge", func() bool { return covers(t, f, "port0") })
	enslave := func(l netlink.Link) error {
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		return netlink.LinkSetMaster(l, br)
	}
	alter(t, holder, "port0", enslave)
	nstest.Eventually(t, "ingress can be set up on port0", func() bool { return addIngress(t, holder, "port0") == nil })

	guest.AddAddr(t, "eth0", "192.0.2.9/24")
	guest.AddAddr(t, "eth0", "2001:db8::9/64")
	conn := guest.ListenPacket(t, "eth0")
	mac := guest.MAC(t, "eth0")
	nstest.Eventually(t, "the bridge forwards", func() bool {
		_, ok := nstest.ProbeAddr(t, conn, mac, vip4, short)
		return ok
	})
	for _, addr := range []netip.Addr{vip4, vip6} {
		set(t, f, addr, 0)
		if _, ok := nstest.ProbeAddr(t, conn, mac, addr, short); ok {
			t.Errorf("%s answers a guest by ARP or ND", addr)
		}
		if guest.CanReach(t, addr, short) {
			t.Errorf("%s answers a guest by TCP", addr)
		}
	}

	alter(t, holder, "port0", func(l netlink.Link) error {
		if err := delIngress(l); err != nil {
			return err
		}
		return netlink.LinkSetNoMaster(l)
	})
	nstest.Eventually(t, "port0 has the fence when it has left the bridge", func() bool {
		return covers(t, f, "port0")
	})
	alter(t, holder, "port0", enslave)
	nstest.Eventually(t, "port0 is spared again", func() bool { return !covers(t, f, "port0") })
	holder.AddAddr(t, "port0", "198.51.100.1/24")
	nstest.Eventually(t, "port0 has the fence when an address comes to it", func() bool {
		return covers(t, f, "port0")
	})
}

// TestCoverDeviceOverridesExemption: where an address is to be placed the fence stands, port of a
// bridge or not.
func TestCoverDeviceOverridesExemption(t *testing.T) {
	holder := nstest.New(t)
	guest := nstest.New(t)
	nstest.Connect(t, holder, "port0", guest, "eth0")
	holder.Run(t, func() error { return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}) })
	alter(t, holder, "port0", func(l netlink.Link) error {
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		return netlink.LinkSetMaster(l, br)
	})
	f := open(t, holder, Clsact)
	cover(t, f)
	if covers(t, f, "port0") {
		t.Error("a guest's port is covered")
	}
	must.Do(t, f.Attach("port0"))
	cover(t, f)
	if !covers(t, f, "port0") {
		t.Error("port0 is without the fence")
	}
	if err := f.Attach("none"); err == nil {
		t.Error("there is no such device, and no error")
	}
}

// TestIngress checks that before Linux 6.6, an ingress qdisc prevents attaching the egress program.
// The error names the interface and the fix, and clears when the cause is removed. All other
// interfaces get the fence.
func TestIngress(t *testing.T) {
	holder, asker := pair(t)
	if err := addIngress(t, holder, "eth0"); err != nil {
		t.Skipf("this kernel has no ingress queueing discipline: %v", err)
	}
	holder.AddAddr(t, "eth0", "192.0.2.3/24") // a LAN
	holder.Run(t, func() error {
		if kind, err := examine(Clsact); kind != Clsact || err == nil ||
			!strings.Contains(err.Error(), "attach the fence to eth0") {
			t.Errorf("examined: %v, %v", kind, err)
		}
		if kind, err := examine(TCX); hasTCX() && (kind != TCX || err != nil) {
			t.Errorf("examined: %v, %v", kind, err)
		}
		return nil
	})
	f := open(t, holder, Clsact)
	if _, err := f.AttachAll(); err == nil {
		t.Error("no word of eth0")
	}
	set(t, f, vip4, 0)
	f = open(t, holder, Clsact) // a later life takes over what there is of it
	k := keep(t, f, seldom)
	nstest.Eventually(t, "the error is said", func() bool { return k.problem() != nil })
	for _, want := range []string{"attach the fence to eth0", "tc qdisc del dev eth0 ingress", "clsact"} {
		if got := k.problem().Error(); !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
	if _, ok := nstest.ProbeAddr(t, asker.ListenPacket(t, "eth0"), asker.MAC(t, "eth0"), vip4, short); ok {
		t.Error("answers on eth0")
	}
	if !covers(t, f, "lo") || covers(t, f, "eth0") {
		t.Error("want the whole fence on lo, and not on eth0")
	}
	// As when clsact is replaced by ingress between the two sides of a device.
	holder.Run(t, func() error {
		return f.attacher.attach(deviceNamed(t, holder, "eth0"), egress, f.progs[0].variants[egress][ethernetFraming],
			"late")
	})
	if _, err := f.AttachAll(); err == nil {
		t.Error("the program of the outgoing side is taken for one of the incoming side")
	}
	alter(t, holder, "eth0", delIngress)
	nstest.Eventually(t, "eth0 has the fence", func() bool { return covers(t, f, "eth0") && k.problem() == nil })
	if err := addIngress(t, holder, "eth0"); err == nil {
		t.Error("ingress and clsact at once")
	}
}

// TestIngressOfAGuest checks that an ingress qdisc that limits the bandwidth of a routed container
// does not stop the node from holding VIPs, and that the container still gets no replies from a
// fenced VIP.
func TestIngressOfAGuest(t *testing.T) {
	holder, guest := pair(t)
	nstest.Connect(t, holder, "guest0", guest, "guest0")
	if err := addIngress(t, holder, "guest0"); err != nil {
		t.Skipf("this kernel has no ingress queueing discipline: %v", err)
	}
	f := open(t, holder, Clsact)
	k := keep(t, f, seldom)
	asks := func() bool {
		_, ok := nstest.ProbeAddr(t, guest.ListenPacket(t, "guest0"), guest.MAC(t, "guest0"), vip4, short)
		return ok
	}
	if !asks() {
		t.Fatal("does not answer on guest0 while there is no deadline, so this test proves nothing")
	}
	set(t, f, vip4, 0)
	if asks() {
		t.Error("answers on guest0")
	}
	if err := k.problem(); err != nil {
		t.Errorf("a container's device keeps the node from holding anything: %v", err)
	}

	alter(t, holder, "guest0", delIngress) // and the program with it
	nstest.Eventually(t, "guest0 has the whole fence", func() bool { return covers(t, f, "guest0") })
	alter(t, holder, "guest0", func(l netlink.Link) error {
		for { // until it is quicker than the fence, which comes back
			if err := netlink.QdiscDel(clsactQdisc(deviceFromLink(l))); err != nil && !errors.Is(err, unix.ENOENT) &&
				!errors.Is(err, unix.EINVAL) {
				return err
			}
			if err := netlink.QdiscAdd(ingressQdisc(l)); !errors.Is(err, unix.EEXIST) {
				return err
			}
		}
	})
	nstest.Eventually(t, "the incoming side is covered again", func() bool { return !asks() })
	holder.AddAddr(t, "guest0", "198.51.100.1/24") // it may be a LAN
	nstest.Eventually(t, "an address on guest0 needs the whole fence", func() bool { return k.problem() != nil })
	if err := f.Attach("guest0"); err == nil {
		t.Error("a virtual address may be placed on guest0")
	}
}

// TestDetachKeepsIngressQdisc: who set ingress up finds it there when the fence has gone.
func TestDetachKeepsIngressQdisc(t *testing.T) {
	holder, guest := pair(t)
	nstest.Connect(t, holder, "guest0", guest, "guest0")
	if err := addIngress(t, holder, "guest0"); err != nil {
		t.Skipf("this kernel has no ingress queueing discipline: %v", err)
	}
	f := open(t, holder, Clsact)
	cover(t, f)
	if n := attachedTo(t, holder, f.attacher, deviceNamed(t, holder, "guest0"), ingress); n != 1 {
		t.Errorf("%d programs on guest0", n)
	}
	must.Do(t, f.Detach())
	if n := attachedTo(t, holder, f.attacher, deviceNamed(t, holder, "guest0"), ingress); n != 0 {
		t.Errorf("%d programs are left on guest0", n)
	}
	alter(t, holder, "guest0", delIngress) // fails if it is not there
}
