package groups

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/agent/core"
)

func TestAddressHistory(t *testing.T) {
	// A step is one observation of eth0, after the optional action.
	type step struct {
		action string // "restart" or "forget"
		addrs  string // separated by spaces; or "deleted", or "bridged"
		vip    string // an address that is configured as a VIP
		hook   bool   // a hook may have run
		steady bool   // no hook has run and no group has left for some time
		unused bool   // no group uses eth0
		lost   bool   // the wanted result
	}
	const a, b = "192.0.2.1", "198.51.100.1"
	for name, steps := range map[string][]step{
		"never had an address":  {{}, {}},
		"lost and regained":     {{addrs: a}, {lost: true}, {lost: true}, {addrs: a}},
		"renumbered":            {{addrs: a}, {addrs: b}, {lost: true}},
		"address becomes a VIP": {{addrs: a}, {vip: a}, {}},
		"address moves to a bridge": {
			{addrs: a}, {lost: true}, {addrs: "bridged"}, {lost: true}},
		"interface is created again": {
			{addrs: a}, {addrs: "deleted"}, {}, {addrs: a, hook: true}, {lost: true}},
		"unused interface is forgotten": {
			{addrs: a}, {addrs: "deleted", unused: true}, {addrs: a, hook: true}, {}},
		"address came late, and was not a hook's": {
			{}, {addrs: a, hook: true}, {action: "restart", addrs: a}, {steady: true, lost: true}, {addrs: a}},
		"hook's address becomes a VIP": {{addrs: a, hook: true}, {vip: a, steady: true}},
		"hook removes its address late": {
			{}, {addrs: a, hook: true}, {addrs: a}, {addrs: a}, {}},
		"hook's address returns without a hook": {
			{addrs: a, hook: true}, {}, {addrs: a}, {lost: true}},
		"own address joins that of a hook": {
			{addrs: a, hook: true}, {addrs: a + " " + b}, {lost: true}},
		"hook's address replaces a VIP of keepalived": {
			{addrs: a}, {addrs: b, vip: a, hook: true}, {}},
		"hook's address outlives a restart": {
			{addrs: a, hook: true}, {action: "restart", addrs: a}, {}},
		"address returns to the owner": {
			{addrs: a}, {lost: true}, {addrs: b, hook: true}, {lost: true}},
		"loss outlives restarts": {
			{addrs: a}, {lost: true}, {action: "restart", lost: true}, {action: "restart", lost: true}},
		"address returns during a restart": {
			{addrs: a}, {lost: true}, {action: "restart", addrs: a}, {lost: true}},
		"address is removed during a restart": {{addrs: a}, {action: "restart"}},
		"lost address becomes a VIP during a restart": {
			{addrs: a}, {lost: true}, {action: "restart", vip: a}},
		"loss on an unused interface is not recorded": {
			{addrs: a}, {unused: true, lost: true}, {action: "restart", unused: true}},
		"forgotten for good": {
			{addrs: a}, {lost: true}, {action: "forget"}, {addrs: a, hook: true}, {}, {action: "restart"}},
		"nothing to forget": {{addrs: a}, {action: "forget", lost: true}},
	} {
		t.Run(name, func(t *testing.T) {
			var h addressHistory
			for i, s := range steps {
				o := addressObservation{
					links:                observeEth0(s.addrs),
					vips:                 parseAddrs(s.vip),
					isInUse:              func(string) bool { return !s.unused },
					mayHaveComeWithGroup: func(string) bool { return s.hook },
					mayHaveLeftWithGroup: func(string) bool { return !s.steady },
				}
				switch s.action {
				case "restart":
					h = restoreAddressHistory(h.record(o.isInUse))
				case "forget":
					h.forgetLoss("eth0")
				}
				h = h.next(o)
				if got := slices.Contains(h.lost, "eth0"); got != s.lost {
					t.Fatalf("step %d (%+v): eth0 counts as lost = %t, want %t", i, s, got, s.lost)
				}
			}
		})
	}
}

func observeEth0(state string) map[string]core.LinkIPv4 {
	switch state {
	case "deleted":
		return nil
	case "bridged":
		return map[string]core.LinkIPv4{"eth0": {MasterHasAddr: true}}
	}
	return map[string]core.LinkIPv4{"eth0": {Addrs: parseAddrs(state)}}
}

func parseAddrs(list string) (addrs []netip.Addr) {
	for text := range strings.FieldsSeq(list) {
		addrs = append(addrs, netip.MustParseAddr(text))
	}
	return addrs
}
