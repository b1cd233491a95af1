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

// An eventLog collects the notifications of a running Monitor.
type eventLog struct {
	mu         sync.Mutex
	attached   map[string]bool
	reattached map[string]bool
	err        error
	errs       int // number of notifications with an error
	notified   bool
}

// startMonitor runs Monitor until the test ends, and waits for its first full scan. With the
// interval noRescan, that is the only scan, and Monitor depends on the kernel's notifications.
func startMonitor(t *testing.T, f *Fence, interval time.Duration) *eventLog {
	t.Helper()
	events := &eventLog{attached: map[string]bool{}, reattached: map[string]bool{}}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- f.Monitor(ctx, interval, events.record) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Monitor() = %v after cancellation, want nil", err)
		}
	})
	nstest.Eventually(t, "Monitor finishes its first scan", func() bool {
		events.mu.Lock()
		defer events.mu.Unlock()
		return events.notified
	})
	return events
}

const noRescan = time.Hour

func (l *eventLog) record(e AttachEvent) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.notified = true
	for _, name := range e.Attached {
		l.attached[name] = true
	}
	for _, name := range e.Again {
		l.reattached[name] = true
	}
	l.err = e.Err
	if e.Err != nil {
		l.errs++
	}
}

func (l *eventLog) lastError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

func (l *eventLog) wasReattached(name string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reattached[name]
}

func hasFence(t *testing.T, f *Fence, device string) bool {
	t.Helper()
	got := must.Get(f.Attached())(t)
	return slices.Contains(got, device)
}

// changeLink calls change with the named interface, in the host's namespace.
func changeLink(t *testing.T, h *nstest.Host, name string, change func(netlink.Link) error) {
	t.Helper()
	h.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		return change(l)
	})
}

// attachForeignProgram attaches an unrelated program to an interface in both directions, at the
// position that other loaders use. The program has no name, accepts every frame and ends the chain.
func attachForeignProgram(t *testing.T, h *nstest.Host, f *Fence, name string) {
	t.Helper()
	h.Run(t, func() error {
		prog, err := ebpf.NewProgram(&ebpf.ProgramSpec{
			Type:         ebpf.SchedCLS,
			License:      "MIT",
			Instructions: asm.Instructions{asm.Mov.Imm(asm.R0, 0), asm.Return()},
		})
		if err != nil {
			return err
		}
		defer prog.Close()
		d := deviceNamed(t, h, name)
		for _, dir := range directions {
			if f.AttachMode() == TCX {
				err = f.attacher.attach(d, dir, prog, "other")
			} else {
				err = netlink.FilterReplace(&netlink.BpfFilter{
					FilterAttrs: netlink.FilterAttrs{
						LinkIndex: d.index,
						Parent:    clsact{}.parentHandle(dir),
						Handle:    netlink.MakeHandle(0, 1),
						Priority:  1,
						Protocol:  unix.ETH_P_ALL,
					},
					Fd:           prog.FD(),
					Name:         "other",
					DirectAction: true,
				})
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
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, client := newHostPair(t)
		f := openFence(t, holder, kind)
		interval := noRescan
		if kind == TCX {
			interval = 50 * time.Millisecond // the kernel sends no notifications for tcx programs
		}
		events := startMonitor(t, f, interval)
		setDeadline(t, f, vip4, 0)
		nstest.Connect(t, holder, "late0", client, "late0")
		nstest.Eventually(t, "late0 has the fence", func() bool { return hasFence(t, f, "late0") })
		if _, ok := nstest.ProbeAddr(t, client.ListenPacket(t, "late0"), client.MAC(t, "late0"), vip4, short); ok {
			t.Error("got an ARP reply for a blocked VIP on the new interface late0, want none")
		}

		attachForeignProgram(t, holder, f, "eth0")
		nstest.Eventually(t, "Monitor moves the fence ahead of a foreign program on eth0 and reports it", func() bool {
			return hasFence(t, f, "eth0") && events.wasReattached("eth0")
		})
		if n := countPrograms(t, holder, f.attacher, deviceNamed(t, holder, "eth0"), ingress); n != 2 {
			t.Errorf("eth0 ingress has %d programs, want 2: the fence and the foreign one", n)
		}
		if _, ok := nstest.ProbeAddr(t, client.ListenPacket(t, "eth0"), client.MAC(t, "eth0"), vip4, short); ok {
			t.Error("got an ARP reply for a blocked VIP on eth0 after the fence was reattached, want none")
		}

		holder.Run(t, func() error {
			f.mu.Lock()
			defer f.mu.Unlock()
			return f.detachDevice(deviceNamed(t, holder, "late0"))
		})
		nstest.Eventually(t, "Monitor reattaches the fence to late0 and reports it", func() bool {
			return hasFence(t, f, "late0") && events.wasReattached("late0")
		})
		if err := events.lastError(); err != nil {
			t.Errorf("last AttachEvent.Err = %v, want nil", err)
		}
	})
}

// TestSurvivesReplacementOfHandleOne checks that with clsact, a loader that replaces the filter
// with handle 1 at preference 1 does not remove the fence.
func TestSurvivesReplacementOfHandleOne(t *testing.T) {
	holder, _ := newHostPair(t)
	f := openFence(t, holder, Clsact)
	attachAll(t, f)
	attachForeignProgram(t, holder, f, "eth0")
	if n := countPrograms(t, holder, f.attacher, deviceNamed(t, holder, "eth0"), ingress); n != 2 {
		t.Errorf("eth0 ingress has %d programs, want 2: the fence and the foreign one", n)
	}
}

// TestFencesSideBySide checks that the fences of two daemons do not displace each other.
func TestFencesSideBySide(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, _ := newHostPair(t)
		f := openFence(t, holder, kind)
		attachAll(t, f)
		var other *Fence
		holder.Run(t, func() (err error) {
			other, err = Open(Options{Tag: "0", kind: kind})
			return err
		})
		t.Cleanup(func() { other.Close() })
		attachAll(t, other)
		if got := attachAll(t, f); len(got) != 0 {
			t.Errorf("after another daemon attached its fence, AttachAll() = %v, want no interfaces", got)
		}
	})
}

// TestChurn creates and deletes interfaces faster than they can be listed, and expects no error.
func TestChurn(t *testing.T) {
	forEachKind(t, func(t *testing.T, kind AttachMode) {
		holder, guest := newHostPair(t)
		f := openFence(t, holder, kind)
		events := startMonitor(t, f, 5*time.Millisecond)
		const rounds, remaining = 100, 20
		for i := range rounds {
			addContainerVeth(t, holder, guest, fmt.Sprintf("c%d", i))
			if i >= remaining {
				changeLink(t, holder, fmt.Sprintf("c%d", i-remaining), netlink.LinkDel)
			}
		}
		events.mu.Lock()
		if events.errs > 0 {
			t.Errorf("Monitor reported %d errors while interfaces came and went, want none; last AttachEvent.Err = %v",
				events.errs, events.err)
		}
		events.mu.Unlock()
		nstest.Eventually(t, "all remaining interfaces have the fence", func() bool {
			got, err := f.Attached()
			return err == nil && len(got) == remaining+2
		})
	})
}

// addContainerVeth creates a veth pair as a container runtime does, without waiting for carrier.
func addContainerVeth(t *testing.T, h, guest *nstest.Host, name string) {
	t.Helper()
	h.Run(t, func() error {
		veth := &netlink.Veth{
			LinkAttrs:     netlink.LinkAttrs{Name: name},
			PeerName:      name,
			PeerNamespace: netlink.NsFd(guest.Fd()),
		}
		if err := netlink.LinkAdd(veth); err != nil {
			return err
		}
		return nstest.SetLinkUp(name)
	})
}

func addIngress(t *testing.T, h *nstest.Host, name string) (err error) {
	t.Helper()
	changeLink(t, h, name, func(l netlink.Link) error {
		err = netlink.QdiscAdd(ingressQdisc(l))
		return nil
	})
	return err
}

func delIngress(l netlink.Link) error { return netlink.QdiscDel(ingressQdisc(l)) }

func ingressQdisc(l netlink.Link) netlink.Qdisc {
	return &netlink.Ingress{QdiscAttrs: netlink.QdiscAttrs{
		LinkIndex: l.Attrs().Index,
		Handle:    netlink.MakeHandle(0xffff, 0),
		Parent:    netlink.HANDLE_INGRESS,
	}}
}

// TestGuestOnABridge checks that with clsact, a container's bridge port stays free for bandwidth
// limiters, and that the container still gets no replies from a fenced VIP.
func TestGuestOnABridge(t *testing.T) {
	holder := nstest.New(t)
	guest := nstest.New(t)
	holder.Run(t, func() error { return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}) })
	changeLink(t, holder, "br0", func(netlink.Link) error { return nstest.SetLinkUp("br0") })
	for _, prefix := range []string{"192.0.2.1/24", "2001:db8::1/64", vip4.String() + "/24", vip6.String() + "/64"} {
		holder.AddAddr(t, "br0", prefix)
	}
	f := openFence(t, holder, Clsact)
	startMonitor(t, f, noRescan)
	nstest.Connect(t, holder, "port0", guest, "eth0")
	nstest.Eventually(t, "port0 has the fence before it joins a bridge", func() bool { return hasFence(t, f, "port0") })
	enslave := func(l netlink.Link) error {
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		return netlink.LinkSetMaster(l, br)
	}
	changeLink(t, holder, "port0", enslave)
	nstest.Eventually(t, "an ingress qdisc can be added to the bridge port port0", func() bool {
		return addIngress(t, holder, "port0") == nil
	})

	guest.AddAddr(t, "eth0", "192.0.2.9/24")
	guest.AddAddr(t, "eth0", "2001:db8::9/64")
	conn := guest.ListenPacket(t, "eth0")
	mac := guest.MAC(t, "eth0")
	nstest.Eventually(t, "the guest gets an ARP reply through the bridge", func() bool {
		_, ok := nstest.ProbeAddr(t, conn, mac, vip4, short)
		return ok
	})
	for _, addr := range []netip.Addr{vip4, vip6} {
		setDeadline(t, f, addr, 0)
		if _, ok := nstest.ProbeAddr(t, conn, mac, addr, short); ok {
			t.Errorf("a guest on an exempt bridge port got an ARP or ND reply for blocked VIP %s, want none", addr)
		}
		if guest.CanReach(t, addr, short) {
			t.Errorf("a guest on an exempt bridge port can reach blocked VIP %s over TCP, want it unreachable", addr)
		}
	}

	changeLink(t, holder, "port0", func(l netlink.Link) error {
		if err := delIngress(l); err != nil {
			return err
		}
		return netlink.LinkSetNoMaster(l)
	})
	nstest.Eventually(t, "port0 has the fence after leaving the bridge", func() bool {
		return hasFence(t, f, "port0")
	})
	changeLink(t, holder, "port0", enslave)
	nstest.Eventually(t, "the fence is detached from port0 after it rejoins the bridge", func() bool {
		return !hasFence(t, f, "port0")
	})
	holder.AddAddr(t, "port0", "198.51.100.1/24")
	nstest.Eventually(t, "port0 has the fence after it gets an address", func() bool {
		return hasFence(t, f, "port0")
	})
}

// TestAttachOverridesExemption checks that Attach attaches the fence even to a guest's bridge
// port, because a VIP is about to be added to it.
func TestAttachOverridesExemption(t *testing.T) {
	holder := nstest.New(t)
	guest := nstest.New(t)
	nstest.Connect(t, holder, "port0", guest, "eth0")
	holder.Run(t, func() error { return netlink.LinkAdd(&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}) })
	changeLink(t, holder, "port0", func(l netlink.Link) error {
		br, err := netlink.LinkByName("br0")
		if err != nil {
			return err
		}
		return netlink.LinkSetMaster(l, br)
	})
	f := openFence(t, holder, Clsact)
	attachAll(t, f)
	if hasFence(t, f, "port0") {
		t.Error("AttachAll attached the fence to a guest's bridge port, want the port exempt")
	}
	must.Do(t, f.Attach("port0"))
	attachAll(t, f)
	if !hasFence(t, f, "port0") {
		t.Error("the bridge port port0 lacks the fence after Attach and AttachAll, want it attached")
	}
	if err := f.Attach("none"); err == nil {
		t.Error("Attach of a nonexistent interface succeeded, want an error")
	}
}

// TestIngress checks that before Linux 6.6, an ingress qdisc prevents attaching the egress program.
// The error names the interface and the fix, and clears when the cause is removed. All other
// interfaces get the fence.
func TestIngress(t *testing.T) {
	holder, client := newHostPair(t)
	if err := addIngress(t, holder, "eth0"); err != nil {
		t.Skipf("this kernel has no ingress queueing discipline: %v", err)
	}
	holder.AddAddr(t, "eth0", "192.0.2.3/24") // an interface with an address may lead to a LAN
	holder.Run(t, func() error {
		kind, err := detectKind(Clsact)
		if kind != Clsact || err == nil || !strings.Contains(err.Error(), "attach the fence to eth0") {
			t.Errorf("with an ingress qdisc on eth0, detectKind(Clsact) = %v, %v; want clsact and an error naming eth0",
				kind, err)
		}
		if kind, err := detectKind(TCX); hasTCX() && (kind != TCX || err != nil) {
			t.Errorf("with an ingress qdisc on eth0, detectKind(TCX) = %v, %v; want tcx, nil", kind, err)
		}
		return nil
	})
	f := openFence(t, holder, Clsact)
	if _, err := f.AttachAll(); err == nil {
		t.Error("AttachAll() succeeded with clsact and an ingress qdisc on eth0, want an error")
	}
	setDeadline(t, f, vip4, 0)
	f = openFence(t, holder, Clsact) // a restarted daemon adopts the partly attached fence
	events := startMonitor(t, f, noRescan)
	nstest.Eventually(t, "Monitor reports an error for the ingress qdisc on eth0", func() bool {
		return events.lastError() != nil
	})
	for _, want := range []string{"attach the fence to eth0", "tc qdisc del dev eth0 ingress", "clsact"} {
		if got := events.lastError().Error(); !strings.Contains(got, want) {
			t.Errorf("AttachEvent.Err = %q, want it to contain %q", got, want)
		}
	}
	if _, ok := nstest.ProbeAddr(t, client.ListenPacket(t, "eth0"), client.MAC(t, "eth0"), vip4, short); ok {
		t.Error("got an ARP reply for a blocked VIP on eth0, which has only the ingress program, want none")
	}
	if !hasFence(t, f, "lo") || hasFence(t, f, "eth0") {
		t.Error("Attached() lacks lo or includes eth0, want lo but not eth0, which has an ingress qdisc")
	}
	// Simulate that the ingress qdisc replaced clsact between attaching the two directions.
	holder.Run(t, func() error {
		prog := f.progs[0].variants[egress][ethernetFraming]
		return f.attacher.attach(deviceNamed(t, holder, "eth0"), egress, prog, "late")
	})
	if _, err := f.AttachAll(); err == nil {
		t.Error("AttachAll() succeeded with the egress program attached under an ingress qdisc, want an error")
	}
	changeLink(t, holder, "eth0", delIngress)
	nstest.Eventually(t, "eth0 has the fence and the error clears after its ingress qdisc is deleted", func() bool {
		return hasFence(t, f, "eth0") && events.lastError() == nil
	})
	if err := addIngress(t, holder, "eth0"); err == nil {
		t.Error("adding an ingress qdisc to eth0 succeeded, want an error because clsact occupies the slot")
	}
}

// TestIngressOfAGuest checks that an ingress qdisc that limits the bandwidth of a routed container
// does not stop the node from holding VIPs, and that the container still gets no replies from a
// fenced VIP.
func TestIngressOfAGuest(t *testing.T) {
	holder, guest := newHostPair(t)
	nstest.Connect(t, holder, "guest0", guest, "guest0")
	if err := addIngress(t, holder, "guest0"); err != nil {
		t.Skipf("this kernel has no ingress queueing discipline: %v", err)
	}
	f := openFence(t, holder, Clsact)
	events := startMonitor(t, f, noRescan)
	getsReply := func() bool {
		_, ok := nstest.ProbeAddr(t, guest.ListenPacket(t, "guest0"), guest.MAC(t, "guest0"), vip4, short)
		return ok
	}
	if !getsReply() {
		t.Fatal("control: no ARP reply on guest0 for a VIP without a deadline, want one")
	}
	setDeadline(t, f, vip4, 0)
	if getsReply() {
		t.Error("got an ARP reply for a blocked VIP on guest0, which has only the ingress program, want none")
	}
	if err := events.lastError(); err != nil {
		t.Errorf("with an ingress qdisc on a container's interface, AttachEvent.Err = %v, want nil", err)
	}

	changeLink(t, holder, "guest0", delIngress) // also removes the ingress program
	nstest.Eventually(t, "guest0 has the fence in both directions", func() bool { return hasFence(t, f, "guest0") })
	changeLink(t, holder, "guest0", func(l netlink.Link) error {
		for { // retry until the ingress qdisc is added before Monitor restores clsact
			err := netlink.QdiscDel(clsactQdisc(deviceFromLink(l)))
			if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINVAL) {
				return err
			}
			if err := netlink.QdiscAdd(ingressQdisc(l)); !errors.Is(err, unix.EEXIST) {
				return err
			}
		}
	})
	nstest.Eventually(t, "the ingress program blocks ARP on guest0 again", func() bool { return !getsReply() })
	holder.AddAddr(t, "guest0", "198.51.100.1/24") // an interface with an address may lead to a LAN
	nstest.Eventually(t, "Monitor reports an error once guest0 has both an address and an ingress qdisc", func() bool {
		return events.lastError() != nil
	})
	if err := f.Attach("guest0"); err == nil {
		t.Error("Attach(guest0) succeeded despite its ingress qdisc, want an error")
	}
}

// TestDetachKeepsIngressQdisc checks that Detach does not delete an ingress qdisc that another
// program added.
func TestDetachKeepsIngressQdisc(t *testing.T) {
	holder, guest := newHostPair(t)
	nstest.Connect(t, holder, "guest0", guest, "guest0")
	if err := addIngress(t, holder, "guest0"); err != nil {
		t.Skipf("this kernel has no ingress queueing discipline: %v", err)
	}
	f := openFence(t, holder, Clsact)
	attachAll(t, f)
	if n := countPrograms(t, holder, f.attacher, deviceNamed(t, holder, "guest0"), ingress); n != 1 {
		t.Errorf("after AttachAll, guest0 ingress has %d programs, want 1", n)
	}
	must.Do(t, f.Detach())
	if n := countPrograms(t, holder, f.attacher, deviceNamed(t, holder, "guest0"), ingress); n != 0 {
		t.Errorf("after Detach, guest0 ingress has %d programs, want 0", n)
	}
	changeLink(t, holder, "guest0", delIngress) // fails if the qdisc is gone
}
