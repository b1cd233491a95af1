package vipctl_test

import (
	"fmt"
	"log"
	"net"
	"net/netip"
	"time"

	"github.com/quorate/quorate/vipctl"
)

// This example builds the Ethernet frames with which a new owner announces an IPv4 and an IPv6
// address, and parses them as another host would to detect an address conflict. Package lan sends
// and receives such frames.
func Example() {
	mac := net.HardwareAddr{0x02, 0x00, 0x00, 0x00, 0x00, 0x01}

	garp, err := vipctl.GratuitousARP(netip.MustParseAddr("192.0.2.100"), mac, vipctl.ARPRequest)
	if err != nil {
		log.Fatal(err)
	}
	const isRouter = false // whether this host forwards IPv6 on the link
	vip6 := netip.MustParseAddr("2001:db8::100")
	na, err := vipctl.UnsolicitedNA(vip6, mac, isRouter, vipctl.AllNodes)
	if err != nil {
		log.Fatal(err)
	}

	for _, frame := range [][]byte{garp, na} {
		destination := net.HardwareAddr(frame[:6])
		if addr, owner, ok := vipctl.ParseConflict(frame); ok {
			fmt.Printf("to %v: %v is at %v\n", destination, addr, owner)
		}
	}

	// Output:
	// to ff:ff:ff:ff:ff:ff: 192.0.2.100 is at 02:00:00:00:00:01
	// to 33:33:00:00:00:01: 2001:db8::100 is at 02:00:00:00:00:01
}

// A new owner repeats its announcement in case a frame is lost. This schedule has an initial burst
// of three announcements, followed by one per minute. Offsets are measured from the takeover.
func ExampleSchedule() {
	schedule := vipctl.Schedule(3, time.Minute)
	for n := range 5 {
		if offset, ok := schedule.At(n); ok {
			fmt.Println(offset)
		}
	}

	// Output:
	// 0s
	// 100ms
	// 1.2s
	// 1m1.2s
	// 2m1.2s
}
