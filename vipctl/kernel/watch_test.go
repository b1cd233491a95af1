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

// watchOf follows a host, and returns a function that waits for a piece of news.
func watchOf(t *testing.T, k *Kernel) (expect func(string)) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	news := make(chan string, 1000)
	ended := make(chan error, 1)
	go func() {
		ended <- k.Watch(ctx,
			func(c LinkChange) {
				news <- fmt.Sprintf("%s up=%v carrier=%v gone=%v", c.Name, c.Up, c.Carrier, c.Gone)
			},
			func(g AddressGone) { news <- fmt.Sprintf("%s off %s", g.Addr, g.Link) })
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("watch: %v", err)
		}
	})
	return func(want string) {
		t.Helper()
		after := time.After(2 * long)
		var heard []string
		for {
			select {
			case got := <-news:
				if got == want {
					return
				}
				heard = append(heard, got)
			case <-after:
				t.Fatalf("waited for %q, heard %q", want, heard)
			}
		}
	}
}

func TestWatch(t *testing.T) {
	k, host, neighbour := lan(t)
	number(t, host, "1")
	expect := watchOf(t, k)
	expect("eth0 up=true carrier=true gone=false") // what there is, first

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
	expect("192.0.2.200 off eth0") // its time is over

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
	k, host, _ := lan(t)
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err != nil {
			return err
		}
		return netlink.LinkAddAltName(l, "enp9s0")
	})
	if l, err := k.Link("enp9s0"); err != nil || l.Name != "eth0" {
		t.Errorf("%+v, error %v", l, err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), long)
	defer cancel()
	var told []string
	err := k.Watch(ctx, func(c LinkChange) {
		if c.Name != "eth0" || ctx.Err() != nil { // setting it down may cause several events
			return
		}
		if told = append(told, c.AltNames...); len(told) == 1 { // now with the next message of the kernel
			host.Run(t, func() error { return setDown("eth0") })
		} else {
			cancel()
		}
	}, func(AddressGone) {})
	if err != nil || !slices.Equal(told, []string{"enp9s0", "enp9s0"}) {
		t.Errorf("told of %q, error %v", told, err)
	}
}

func TestWatchLeavingABridge(t *testing.T) {
	k, host, neighbour := lan(t)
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
			t.Errorf("%s is said to be gone", c.Name)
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
		if err := w.follower().Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	defer func() { cancel(); <-ended }()
	host.Run(t, func() error { return netlink.LinkSetNoMaster(port) })
	// The order of news is kept: when this one is heard, the others were.
	nstest.Connect(t, host, "mark0", neighbour, "mark0")
	select {
	case <-saw:
	case <-time.After(long):
		t.Fatal("no news")
	}
}

// TestWatchResyncs: what was missed is said after the next round.
func TestWatchResyncs(t *testing.T) {
	k, host, _ := lan(t)
	index := 0
	host.Run(t, func() error {
		l, err := netlink.LinkByName("eth0")
		if err == nil {
			index = l.Attrs().Index
		}
		return err
	})
	var news []string
	w := &watcher{k: k,
		onLink:     func(c LinkChange) { news = append(news, fmt.Sprintf("%s gone=%v", c.Name, c.Gone)) },
		onAddrGone: func(g AddressGone) { news = append(news, fmt.Sprintf("%s off %s", g.Addr, g.Link)) },
		links: map[int]LinkChange{
			999:   {Name: "eth9", Index: 999, Up: true},
			index: {Name: "old0", Index: index},
		},
		addrs: map[addrKey]bool{{index, vip4.Addr()}: true, {999, vip6.Addr()}: true},
	}
	must.Do(t, w.resync())
	said := map[string]bool{}
	for _, n := range news {
		said[n] = true
	}
	for _, want := range []string{
		"192.0.2.200 off old0", "2001:db8::200 off eth9", "eth9 gone=true", "old0 gone=true", "eth0 gone=false",
	} {
		if !said[want] {
			t.Errorf("%q not said, but %q", want, news)
		}
	}
	news = nil
	if err := w.resync(); err != nil || len(news) != 0 {
		t.Errorf("with nothing changed: %q, %v", news, err)
	}
}

// TestWatchSurvivesOverflow drowns the subscription in changes while nobody reads: the kernel
// drops news, and the last state is said all the same.
func TestWatchSurvivesOverflow(t *testing.T) {
	k, host, _ := lan(t)
	number(t, host, "1")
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
	looks := 0
	go func() {
		defer close(ended)
		f := w.follower()
		f.Look = func() error {
			looks++
			return w.resync()
		}
		if err := f.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	add(t, k, vip4, time.Minute)
	nstest.Eventually(t, "the watch has begun", func() bool {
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
		t.Error("the end was lost in the flood")
	}
	cancel()
	<-ended
	if looks == 1 {
		t.Error("nothing was dropped: this test proves nothing")
	}
}

func netlinkAddr(p netip.Prefix) *netlink.Addr {
	return &netlink.Addr{
		IPNet:     &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())},
		Broadcast: net.IPv4zero,
	}
}
