package kernel

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
)

// startWatch runs Watch until the test ends, and returns a function that waits for an event.
func startWatch(t *testing.T, k *Kernel) (expect func(string)) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	events := make(chan string, 1000)
	ended := make(chan error, 1)
	go func() {
		ended <- k.Watch(ctx,
			func(c LinkChange) {
				events <- fmt.Sprintf("%s up=%v carrier=%v gone=%v", c.Name, c.Up, c.Carrier, c.Gone)
			},
			func(g AddressGone) { events <- fmt.Sprintf("%s off %s", g.Addr, g.Link) })
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Watch() = %v, want nil", err)
		}
	})
	return func(want string) {
		t.Helper()
		after := time.After(2 * long)
		var received []string
		for {
			select {
			case got := <-events:
				if got == want {
					return
				}
				received = append(received, got)
			case <-after:
				t.Fatalf("timed out waiting for the Watch event %q; received %q", want, received)
			}
		}
	}
}

func TestWatch(t *testing.T) {
	k, host, neighbour := newLAN(t)
	addHostAddrs(t, host, "1")
	expect := startWatch(t, k)
	expect("eth0 up=true carrier=true gone=false") // the initial state comes first

	neighbour.Run(t, func() error { return setDown("eth0") })
	expect("eth0 up=true carrier=false gone=false")
	neighbour.Run(t, func() error { return nstest.SetLinkUp("eth0") })
	expect("eth0 up=true carrier=true gone=false")

	for _, p := range vips {
		add(t, k, p, time.Minute)
		host.Run(t, func() error {
			l, err := netlink.LinkByName("eth0")
			if err != nil {
				return err
			}
			return netlink.AddrDel(l, netlinkAddr(p))
		})
		expect(p.Addr().String() + " off eth0")
	}
	add(t, k, vip4, time.Second)
	expect("192.0.2.200 off eth0") // its lifetime expires

	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	expect("eth1 up=true carrier=true gone=false")
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth1")
		if err != nil {
			return err
		}
		if err := netlink.LinkSetDown(l); err != nil {
			return err
		}
		return netlink.LinkSetName(l, "new1")
	})
	expect("eth1 up=false carrier=false gone=true")
	expect("new1 up=false carrier=false gone=false")
	host.Run(t, func() error {
		l, err := netlink.LinkByName("new1")
		if err != nil {
			return err
		}
		return netlink.LinkDel(l)
	})
	expect("new1 up=false carrier=false gone=true")
}

// TestAltNames checks that an interface is found by each of its names, and that its change events
// list all of them.
func TestAltNames(t *testing.T) {
	k, host, _ := newLAN(t)
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkAddAltName(l, "enp9s0")
	})
	if l, err := k.Link("enp9s0"); err != nil || l.Name != "eth0" {
		t.Errorf("Link(alternative name) = %+v, %v; want eth0", l, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), long)
	defer cancel()
	var altNames []string
	err := k.Watch(ctx, func(c LinkChange) {
		if c.Name != "eth0" || ctx.Err() != nil { // setting it down may cause several events
			return
		}
		altNames = append(altNames, c.AltNames...)
		if len(altNames) == 1 { // trigger a notification, which must list the name too
			host.Run(t, func() error { return setDown("eth0") })
		} else {
			cancel()
		}
	}, func(AddressGone) {})
	if err != nil || !slices.Equal(altNames, []string{"enp9s0", "enp9s0"}) {
		t.Errorf("Watch() reported the alternative names %q and returned %v, want enp9s0 in two events and nil",
			altNames, err)
	}
}

func TestWatchLeavingABridge(t *testing.T) {
	k, host, neighbour := newLAN(t)
	var bridge, port netlink.Link
	host.Run(t, func() error {
		bridge = &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: "br0"}}
		if err := netlink.LinkAdd(bridge); err != nil {
			return err
		}
		var err error
		if port, err = netlink.LinkByName("eth0"); err != nil {
			return err
		}
		return netlink.LinkSetMaster(port, bridge)
	})
	w := &watcher{k: k, onLink: func(c LinkChange) {
		if c.Gone {
			t.Errorf("%s was reported as gone after eth0 left the bridge, want it still present", c.Name)
		}
	}, onAddrGone: func(AddressGone) {}, links: map[int]LinkChange{}, addrs: map[addrKey]bool{}}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	saw := make(chan struct{}, 100)
	old := w.onLink
	w.onLink = func(c LinkChange) {
		old(c)
		if c.Name == "mark0" {
			saw <- struct{}{}
		}
	}
	go func() {
		defer close(ended)
		if err := w.subscriber().Run(ctx); err != nil {
			t.Errorf("Subscriber.Run() = %v, want nil", err)
		}
	}()
	defer func() { cancel(); <-ended }()
	host.Run(t, func() error { return netlink.LinkSetNoMaster(port) })
	// Notifications are ordered, so once mark0 is reported, the earlier ones have been handled.
	nstest.Connect(t, host, "mark0", neighbour, "mark0")
	select {
	case <-saw:
	case <-time.After(long):
		t.Fatal("timed out waiting for the event for the new interface mark0")
	}
}

// TestWatchResyncs checks that a resync reports the changes that were missed.
func TestWatchResyncs(t *testing.T) {
	k, host, _ := newLAN(t)
	index := 0
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err == nil {
			index = l.Attrs().Index
		}
		return err
	})
	var events []string
	w := &watcher{k: k,
		onLink:     func(c LinkChange) { events = append(events, fmt.Sprintf("%s gone=%v", c.Name, c.Gone)) },
		onAddrGone: func(g AddressGone) { events = append(events, fmt.Sprintf("%s off %s", g.Addr, g.Link)) },
		links: map[int]LinkChange{
			999:   {Name: "eth9", Index: 999, Up: true},
			index: {Name: "old0", Index: index},
		},
		addrs: map[addrKey]bool{{index, vip4.Addr()}: true, {999, vip6.Addr()}: true},
	}
	must.Do(t, w.resync())
	reported := map[string]bool{}
	for _, n := range events {
		reported[n] = true
	}
	for _, want := range []string{
		"192.0.2.200 off old0", "2001:db8::200 off eth9", "eth9 gone=true", "old0 gone=true", "eth0 gone=false",
	} {
		if !reported[want] {
			t.Errorf("events from the resync = %q, want them to include %q", events, want)
		}
	}
	events = nil
	if err := w.resync(); err != nil || len(events) != 0 {
		t.Errorf("resync() without changes reported %q, %v; want no events", events, err)
	}
}

// TestWatchSurvivesOverflow floods the subscription while its reader is blocked, so that the kernel
// drops notifications, and checks that the final state is still reported.
func TestWatchSurvivesOverflow(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	holding := make(chan struct{})
	release := make(chan struct{})
	gone := make(chan struct{})
	w := &watcher{k: k, onLink: func(LinkChange) {}, links: map[int]LinkChange{}, addrs: map[addrKey]bool{}}
	first := true
	w.onAddrGone = func(g AddressGone) {
		switch {
		case g.Addr == vip4.Addr():
			close(gone)
		case first:
			first = false
			close(holding)
			<-release
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	resyncs := 0
	go func() {
		defer close(ended)
		f := w.subscriber()
		f.Look = func() error {
			resyncs++
			return w.resync()
		}
		if err := f.Run(ctx); err != nil {
			t.Errorf("Subscriber.Run() = %v, want nil", err)
		}
	}()
	add(t, k, vip4, time.Minute)
	nstest.Eventually(t, "the watcher reports an address removal and blocks", func() bool {
		add(t, k, vip6, time.Minute)
		remove(t, k, vip6)
		select {
		case <-holding:
			return true
		default:
			return false
		}
	})
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		for i := range 4000 { // several times what the socket buffer holds
			if i%200 == 0 {
				add(t, k, vip4, time.Minute) // on a busy machine the flood can outlast the lifetime
			}
			if err := netlink.LinkSetAlias(l, fmt.Sprint("flood ", i)); err != nil {
				return err
			}
		}
		return netlink.AddrDel(l, netlinkAddr(vip4))
	})
	close(release)
	select {
	case <-gone:
	case <-time.After(2 * long):
		t.Error("the removal of the VIP was not reported after the overflow, want the resync to report it")
	}
	cancel()
	<-ended
	if resyncs == 1 {
		t.Error("the watcher resynchronized only at the start, want an overflow to cause another resync")
	}
}

func netlinkAddr(p netip.Prefix) *netlink.Addr {
	return &netlink.Addr{
		IPNet:     &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())},
		Broadcast: net.IPv4zero,
	}
}
