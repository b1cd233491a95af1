package vrrpcompat_test

import (
	"errors"
	"fmt"
	"log"
	"net/netip"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/vrrpcompat"
)

// This example encodes a VRRPv3 advertisement and decodes it as a receiver would.
func Example() {
	source := netip.MustParseAddr("192.0.2.1")
	group := vrrpcompat.GroupIPv4
	advert := vrrpcompat.Advert{
		Version:   vrrpcompat.V3,
		VRID:      51,
		Priority:  150,
		Interval:  100, // centiseconds
		Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.100")},
	}

	// The result is the payload of an IP packet. keepalived and FRR expect the checksum to include
	// the pseudo-header.
	payload, err := advert.AppendTo(nil, source, group, vrrpcompat.ChecksumPseudoHeader)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("% x\n", payload)

	// The receiver takes these values from the IP header.
	meta := vrrpcompat.PacketMeta{Source: source, Destination: group, HopLimit: vrrpcompat.HopLimit}
	got, checksum, err := vrrpcompat.Decode(payload, meta, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("VRID %d, priority %d, interval %v, addresses %v, checksum %v\n",
		got.VRID, got.Priority, got.Interval.Duration(), got.Addresses, checksum)

	// A packet that a router has forwarded is invalid. Every Decode error is a *Reject.
	meta.HopLimit--
	_, _, err = vrrpcompat.Decode(payload, meta, nil)
	if reject, ok := errors.AsType[*vrrpcompat.Reject](err); ok {
		fmt.Printf("rejected: %v is %d, want %d\n", reject.Reason, reject.Got, reject.Want)
	}

	// Output:
	// 31 33 96 01 00 64 d3 71 c0 00 02 64
	// VRID 51, priority 150, interval 1s, addresses [192.0.2.100], checksum pseudo-header
	// rejected: hop-limit is 254, want 255
}

// A Router does no I/O. The caller passes events and the current time to Step, performs the
// returned effects in order, and delivers a Tick at the time that Wake returns. Here a backup takes
// over because it receives no advertisements, and later yields to a router with a higher priority.
func ExampleRouter() {
	virtual := vrrpcompat.VirtualRouter{
		VRID:      51,
		Family:    vrrpcompat.IPv4,
		Version:   vrrpcompat.V3,
		Interval:  100, // centiseconds
		Addresses: []netip.Addr{netip.MustParseAddr("192.0.2.100")},
	}
	router, err := vrrpcompat.NewRouter(vrrpcompat.RouterConfig{Virtual: virtual, Priority: 128})
	if err != nil {
		log.Fatal(err)
	}

	var now election.Instant // a simulated monotonic clock
	step := func(event vrrpcompat.Event) {
		for _, effect := range router.Step(now, event) {
			switch e := effect.(type) {
			case vrrpcompat.SendAdvert:
				fmt.Printf("%v: send an advertisement with priority %d\n", now, e.Priority)
			case vrrpcompat.Bind:
				fmt.Printf("%v: add the addresses\n", now)
			case vrrpcompat.Announce:
				fmt.Printf("%v: send gratuitous ARP\n", now)
			case vrrpcompat.Unbind:
				fmt.Printf("%v: remove the addresses\n", now)
			case vrrpcompat.StateChanged:
				fmt.Printf("%v: %v -> %v (%v)\n", now, e.From, e.To, e.Cause)
			}
		}
	}

	step(vrrpcompat.LinkUp{Source: netip.MustParseAddr("192.0.2.1")})
	step(vrrpcompat.Startup{})

	// The first timer is the Active_Down_Interval, and the second is the advertisement interval.
	for range 2 {
		if due, ok := router.NextTick(); ok {
			now = due
			step(vrrpcompat.Tick{})
		}
	}

	now = now.Add(500 * time.Millisecond)
	step(vrrpcompat.AdvertReceived{
		From:   netip.MustParseAddr("192.0.2.2"),
		Advert: virtual.Advert(vrrpcompat.V3, 200),
	})

	// Output:
	// 0.000000s: Initialize -> Backup (startup)
	// 3.500000s: send an advertisement with priority 128
	// 3.500000s: add the addresses
	// 3.500000s: send gratuitous ARP
	// 3.500000s: Backup -> Active (silence)
	// 4.500000s: send an advertisement with priority 128
	// 5.000000s: remove the addresses
	// 5.000000s: Active -> Backup (outranked)
}
