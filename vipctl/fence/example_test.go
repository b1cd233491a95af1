package fence_test

import (
	"context"
	"log"
	"net/netip"
	"time"

	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/fence"
)

// This example lets the host use a VIP only while some lease service keeps renewing its lease. If
// the process hangs or is killed, the kernel blocks the VIP at the last deadline. It needs root.
func Example() {
	const lease = 2 * time.Second
	vips := []netip.Addr{netip.MustParseAddr("192.0.2.10")}

	f, err := fence.Open(fence.Options{Tag: "c0ffee"})
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close() // the programs stay attached, and keep enforcing the deadline

	// Close the fence for the VIP before the address is added to any interface.
	if err := f.SetUntil(vips, 0); err != nil {
		log.Fatal(err)
	}
	if _, err := f.AttachAll(); err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		// Monitor attaches the fence to interfaces that appear later.
		err := f.Monitor(ctx, time.Second, func(e fence.AttachEvent) {
			if e.Err != nil {
				log.Print(e.Err)
			}
		})
		if err != nil {
			log.Fatal(err)
		}
	}()

	for range time.Tick(lease / 4) {
		// The lease counts from before the request. A tenth is deducted, because a time service
		// may slow the fence's clock by that much.
		deadline := fence.Now() + vipctl.Boottime(lease*9/10)
		if !renewLease(lease) {
			return
		}
		if err := f.SetUntil(vips, deadline); err != nil {
			log.Fatal(err)
		}
	}
}

// renewLease stands for a request to the service that grants leases, such as package election.
func renewLease(time.Duration) bool { return false }
