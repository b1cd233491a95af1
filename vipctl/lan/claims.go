package lan

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
	"github.com/quorate/quorate/vipctl/kernel"
)

const (
	// At most claimBurst claims are read from each socket in claimRest. The kernel drops and counts the others. So a
	// flood costs no more than a few hundred reads a second.
	claimBurst         = 64
	claimBurstInterval = 100 * time.Millisecond
	// ownFor is how long the list of this host's hardware addresses is used before it is read again.
	ownMACsTTL = time.Second
)

// A Claim says that another host claims an address.
type Claim struct {
	Addr netip.Addr
	MAC  net.HardwareAddr
	// Dropped is how many claims to any of the addresses were lost since the last one, because they came too fast.
	Dropped int
}

// WatchClaims calls heard for each ARP packet and Neighbor Advertisement on the device by which a hardware address that
// does not belong to this host claims one of the addresses (RFC 5227, section 2.4). It returns nil when ctx ends. The
// virtual MAC address of a device of this host counts as another host's, as in Probe. heard is called from several
// goroutines. While nobody claims anything, this costs nothing, because the kernel filters out everything else.
func (lans LANs) WatchClaims(ctx context.Context, link string, addrs []netip.Addr, onClaim func(Claim)) error {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return fmt.Errorf("watch for other owners: %w", err)
	}
	if !l.HasNeighbours() {
		<-ctx.Done()
		return nil
	}
	g, groupCtx := errgroup.WithContext(ctx)
	for _, p := range probesByFamily(addrs) {
		conn, err := lans.listenClaims(l, p.addrs)
		if err != nil {
			g.Go(func() error { return err })
			break
		}
		g.Go(func() error { return lans.readClaims(groupCtx, conn, slicesx.Set(p.addrs), onClaim) })
	}
	if err := g.Wait(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("watch %s for other owners: %w", link, err)
	}
	return nil
}

// hearClaims reads one socket, and closes it in the end.
func (lans LANs) readClaims(ctx context.Context, conn kernel.Frames, watched map[netip.Addr]bool, onClaim func(Claim)) error {
	defer conn.Close()
	macs := ownMACs{kernel: lans.kernel}
	start, read, dropped := time.Now(), 0, 0
	return conn.Hear(ctx, func(_ time.Time, frame []byte) error {
		if addr, mac, ok := vipctl.ParseConflict(frame); ok && watched[addr] {
			own, err := macs.contains(mac)
			if err != nil {
				return err
			}
			if !own {
				onClaim(Claim{addr, mac, dropped})
				dropped = 0
			}
		}
		read++
		if read < claimBurst {
			return nil
		}
		syncx.Sleep(ctx, claimBurstInterval-time.Since(start))
		if s, err := conn.Stats(); err == nil {
			dropped += int(s.Drops)
		}
		start, read = time.Now(), 0
		return nil
	})
}

// ownMACs has this host's hardware addresses. They may be a second old, because claims can come fast.
type ownMACs struct {
	kernel   *kernel.Kernel
	known    map[string]bool
	loadedAt time.Time
}

// has reports whether the hardware address is one of them. A virtual MAC address is not: the kernel does not pass on
// what our own device sends, so a frame from it comes from another router.
func (o *ownMACs) contains(mac net.HardwareAddr) (bool, error) {
	if o.known == nil || time.Since(o.loadedAt) > ownMACsTTL {
		links, err := o.kernel.Links()
		if err != nil {
			return false, err
		}
		o.known, o.loadedAt = map[string]bool{}, time.Now()
		for _, l := range links {
			if l.VirtualOn == 0 {
				o.known[string(l.MAC)] = true
			}
		}
	}
	return o.known[string(mac)], nil
}
