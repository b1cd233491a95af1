package kernel

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/nstest"
	"github.com/quorate/quorate/vipctl"
)

// onLink calls do with the named interface, in the host's namespace.
func onLink(t *testing.T, host *nstest.Host, name string, do func(netlink.Link) error) {
	t.Helper()
	host.Run(t, func() error {
		l, err := netlink.LinkByName(name)
		if err != nil {
			return err
		}
		return do(l)
	})
}

func rename(t *testing.T, host *nstest.Host, name, to string) {
	t.Helper()
	onLink(t, host, name, func(l netlink.Link) error {
		return errors.Join(netlink.LinkSetDown(l), netlink.LinkSetName(l, to), netlink.LinkSetUp(l))
	})
}

// newRecordingWatcher returns a watcher that is not running, and the list to which it appends its
// events.
func newRecordingWatcher(k *Kernel) (w *watcher, events *[]string) {
	events = &[]string{}
	w = &watcher{
		k:     k,
		links: map[int]LinkChange{},
		addrs: map[addrKey]bool{},
		onLink: func(c LinkChange) {
			*events = append(*events, fmt.Sprintf("%s gone=%v mac=%s index=%d", c.Name, c.Gone, c.MAC, c.Index))
		},
		onAddrGone: func(g AddressGone) { *events = append(*events, fmt.Sprintf("%s off %s", g.Addr, g.Link)) },
	}
	return w, events
}

// TestResyncAfterNameSwap checks that if two interfaces swap names and the notifications are lost,
// neither ends up reported as gone.
func TestResyncAfterNameSwap(t *testing.T) {
	k, host, neighbour := newLAN(t)
	nstest.Connect(t, host, "eth1", neighbour, "eth1")
	for range 4 { // map iteration order is random
		last := map[string]bool{}
		w, _ := newRecordingWatcher(k)
		w.onLink = func(c LinkChange) { last[c.Name] = !c.Gone }
		must.Do(t, w.resync())
		rename(t, host, "eth0", "tmp0")
		rename(t, host, "eth1", "eth0")
		rename(t, host, "tmp0", "eth1")
		must.Do(t, w.resync())
		if !last["eth0"] || !last["eth1"] || last["tmp0"] {
			t.Fatalf("interfaces last reported as present after the swap = %v, want eth0 and eth1 but not tmp0", last)
		}
	}
}

// TestWatchDevices covers a changed MAC address, an interface recreated under the same name, and a
// rename while the interface is up.
func TestWatchDevices(t *testing.T) {
	k, host, neighbour := newLAN(t)
	mac := net.HardwareAddr{2, 0, 0, 0, 0, 7}
	expect := startWatch(t, k)
	expect("eth0 up=true carrier=true gone=false")
	w, events := newRecordingWatcher(k)
	must.Do(t, w.resync())
	onLink(t, host, "eth0", func(l netlink.Link) error { return netlink.LinkSetHardwareAddr(l, mac) })
	*events = nil
	must.Do(t, w.resync())
	if len(*events) != 1 || !slices.Contains(*events,
		fmt.Sprintf("eth0 gone=false mac=%s index=%d", mac, indexOf(t, k, "eth0"))) {
		t.Errorf("events after changing the MAC address = %v, want one for eth0 with %s", *events, mac)
	}
	old := indexOf(t, k, "eth0")
	onLink(t, host, "eth0", netlink.LinkDel)
	expect("eth0 up=false carrier=false gone=true")
	nstest.Connect(t, host, "eth0", neighbour, "eth0")
	expect("eth0 up=true carrier=true gone=false")
	*events = nil
	must.Do(t, w.resync())
	if index := indexOf(t, k, "eth0"); len(*events) != 2 || index == old ||
		(*events)[0] != fmt.Sprintf("eth0 gone=true mac=%s index=%d", mac, old) {
		t.Errorf("events after recreating eth0 = %v, want the old index %d gone and then a new one", *events, old)
	}
	rename(t, host, "eth0", "new0")
	expect("eth0 up=false carrier=false gone=true")
	expect("new0 up=true carrier=true gone=false")
}

func indexOf(t *testing.T, k *Kernel, name string) int {
	t.Helper()
	return must.Get(k.linkIndex(name))(t)
}

// TestWatchFiltersOwnAddresses checks that the socket filter drops notifications about added and
// renewed managed addresses, but not about foreign ones. The removal of a managed address is
// reported, even if its notification is lost.
func TestWatchFiltersOwnAddresses(t *testing.T) {
	k, host, _ := newLAN(t)
	skipWithoutMarks(t, k)
	addHostAddrs(t, host, "1")
	w, lost := newRecordingWatcher(k)
	f := w.subscriber()
	subscribed := make(chan struct{})
	events := make(chan syscall.NetlinkMessage, 1000)
	f.Look = func() error { close(subscribed); return nil }
	f.Hear = func(m syscall.NetlinkMessage) error { events <- m; return nil }
	go f.Run(t.Context())
	<-subscribed
	must.Do(t, w.resync())
	*lost = nil
	at := []vipctl.Address{{Link: "eth0", Prefix: vip4}, {Link: "eth0", Prefix: vip6}}
	for range 3 {
		addAddrs(t, k, at...)
	}
	foreign := netip.MustParsePrefix("192.0.2.99/24")
	addForeignAddr(t, host, foreign) // the first notification that passes the filter
	awaitMessage := func(kind uint16, want netip.Prefix) {
		t.Helper()
		for received := false; !received; { // skip a late notification for the host's own IPv6 address
			select {
			case m := <-events:
				a, ok := parseAddress(m.Data)
				received = ok && a.prefix == want && m.Header.Type == kind
				if !received && m.Header.Type == unix.RTM_NEWADDR && slices.Contains(vips, a.prefix) {
					t.Errorf("received RTM_NEWADDR for the managed address %v, want it filtered out", a.prefix)
				}
			case <-time.After(long):
				t.Fatalf("timed out waiting for a netlink message of type %d for %v", kind, want)
			}
		}
	}
	awaitMessage(unix.RTM_NEWADDR, foreign)
	onLink(t, host, "eth0", func(l netlink.Link) error { return netlink.AddrDel(l, netlinkAddr(vip4)) })
	awaitMessage(unix.RTM_DELADDR, vip4)
	must.Do(t, w.resync())
	if !slices.Equal(*lost, []string{"192.0.2.200 off eth0"}) {
		t.Errorf("events from the resync = %v, want only the removal of 192.0.2.200 from eth0", *lost)
	}
}

// TestAddDuringResync checks that an address that is added during a resynchronization is not
// reported as removed.
func TestAddDuringResync(t *testing.T) {
	k, host, _ := newLAN(t)
	addHostAddrs(t, host, "1")
	w, reported := newRecordingWatcher(k)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for _, a := range manyAddresses(400) { // distinct addresses, one at a time
			if err := k.AddAddresses([]vipctl.Address{a}, 2*time.Minute); err != nil {
				t.Errorf("AddAddresses(%v) = %v, want nil", a, err)
			}
		}
	}()
	for done := false; !done; {
		select {
		case <-ended:
			done = true
		default:
		}
		// The additions can interrupt every attempt at a dump. Watch then retries, too.
		if err := w.resync(); done || !errors.Is(err, netlink.ErrDumpInterrupted) {
			must.Do(t, err)
		}
	}
	for _, s := range *reported {
		if !strings.Contains(s, "gone=false") {
			t.Fatalf("resync reported %q among %d events, want no removals while addresses are only added",
				s, len(*reported))
		}
	}
}
