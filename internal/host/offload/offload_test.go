package offload

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

func attrs(index int, name string, master, parent int) netlink.LinkAttrs {
	a := netlink.NewLinkAttrs()
	a.Index = index
	a.Name = name
	a.MasterIndex = master
	a.ParentIndex = parent
	return a
}

func TestFindCoalescing(t *testing.T) {
	foreignParent := attrs(9, "foreign", 0, 2)
	foreignParent.NetNsID = 0
	links := []netlink.Link{
		&netlink.Device{LinkAttrs: attrs(2, "eth0", 0, 0)},
		&netlink.Device{LinkAttrs: attrs(3, "port1", 5, 0)},
		&netlink.Device{LinkAttrs: attrs(4, "port2", 5, 0)},
		&netlink.Bond{LinkAttrs: attrs(5, "bond0", 0, 0)},
		&netlink.Vlan{LinkAttrs: attrs(6, "bond0.7", 7, 5)},
		&netlink.Bridge{LinkAttrs: attrs(7, "br0", 0, 0)},
		&netlink.Macvlan{LinkAttrs: attrs(8, "mac0", 0, 2)},
		&netlink.Macvlan{LinkAttrs: foreignParent},
		&netlink.Veth{LinkAttrs: attrs(10, "container", 7, 0)},
	}
	hyperV := lroState{enabled: true, driver: "hv_netvsc"}
	onEth0 := map[string][]string{"eth0": {"eth0"}, "mac0": {"eth0"}}
	for name, tt := range map[string]struct {
		states map[string]lroState
		want   map[string][]string
	}{
		"LRO is off":     {states: map[string]lroState{"eth0": {driver: "hv_netvsc"}}},
		"Hyper-V":        {states: map[string]lroState{"eth0": hyperV}, want: onEth0},
		"unnamed driver": {states: map[string]lroState{"eth0": {enabled: true}}, want: onEth0},
		"drivers that keep the segment size": {states: map[string]lroState{
			"eth0":  {enabled: true, driver: "virtio_net"},
			"port1": {enabled: true, driver: "vmxnet3"},
		}},
		"only stacked interfaces report LRO": {states: map[string]lroState{
			"bond0": {enabled: true, driver: "bonding"},
			"mac0":  {enabled: true, driver: "macvlan"},
		}},
		"ports of a bond, beneath a VLAN and a bridge": {
			states: map[string]lroState{"port1": hyperV, "port2": hyperV},
			want: map[string][]string{
				"port1":   {"port1"},
				"port2":   {"port2"},
				"bond0":   {"port1", "port2"},
				"bond0.7": {"port1", "port2"},
				"br0":     {"port1", "port2"},
			},
		},
	} {
		got, err := findCoalescing(links, func(nic string) (lroState, error) { return tt.states[nic], nil })
		if diff := cmp.Diff(tt.want, got, cmpopts.EquateEmpty()); err != nil || diff != "" {
			t.Errorf("%s: findCoalescing() has the error %v, want none; its result differs (-want +got):\n%s",
				name, err, diff)
		}
	}
}

func TestFindCoalescingIgnoresOnlyRemovedNICs(t *testing.T) {
	links := []netlink.Link{&netlink.Device{LinkAttrs: attrs(2, "eth0", 0, 0)}}
	for readErr, want := range map[error]error{unix.ENODEV: nil, unix.EPERM: unix.EPERM} {
		_, err := findCoalescing(links, func(string) (lroState, error) { return lroState{}, readErr })
		if !errors.Is(err, want) {
			t.Errorf("findCoalescing() after the query failed with %q has the error %v, want %v", readErr, err, want)
		}
	}
}

func TestMonitor(t *testing.T) {
	plain := []fsm.Group{{Name: "db"}}
	keeping := []fsm.Group{{Name: "db"}, {Name: "web", KeepFor: time.Minute}}
	found := map[string][]string{"eth0": {"eth0"}}
	var m Monitor
	now := election.Instant(time.Hour)
	for _, step := range []struct {
		name     string
		after    time.Duration
		groups   []fsm.Group
		host     map[string][]string
		hostErr  error
		wantScan bool
		want     map[string][]string
	}{
		{name: "no group keeps connections", groups: plain, host: found},
		{name: "such a group is added", groups: keeping, host: found, wantScan: true, want: found},
		{name: "the result is recent", after: scanInterval - time.Second, groups: keeping, want: found},
		{name: "the scan fails", after: time.Second, groups: keeping, hostErr: unix.EPERM, wantScan: true, want: found},
		{name: "LRO is switched off", after: scanInterval, groups: keeping, wantScan: true},
	} {
		scanned := false
		m.scan = func() (map[string][]string, error) {
			scanned = true
			return step.host, step.hostErr
		}
		now = now.Add(step.after)
		if got := m.Poll(now, step.groups); !cmp.Equal(got, step.want) || scanned != step.wantScan {
			t.Errorf("%s: Poll() = %v, scanned: %v; want %v, scanned: %v",
				step.name, got, scanned, step.want, step.wantScan)
		}
	}
}
