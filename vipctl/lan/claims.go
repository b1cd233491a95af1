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
	// At most claimBurst claims (ARP packets or Neighbor Advertisements for a watched address) are
	// read from each socket per claimBurstInterval. The kernel drops and counts the rest, so a
	// flood costs only a few hundred reads per second.
	claimBurst         = 64
	claimBurstInterval = 100 * time.Millisecond
	// ownMACsTTL is how long the list of this host's MAC addresses is cached.
	ownMACsTTL = time.Second
)

// A Claim reports that another host claims an address.
type Claim struct {
	Addr netip.Addr
	MAC  net.HardwareAddr
	// Dropped is the number of packets claiming any watched address that were lost since the
	// previous Claim because they arrived too fast.
	Dropped int
}

// WatchClaims calls onClaim for each ARP packet or Neighbor Advertisement on an interface in which
// another host's MAC address claims one of addrs (RFC 5227, section 2.4). As in Probe, a virtual
// router MAC address counts as another host's even if a local interface uses the same address.
// onClaim may be called concurrently. WatchClaims returns nil when ctx is done.
//
// A socket filter discards all other traffic in the kernel, so watching costs the process nothing
// while there are no claims.
func (lans LANs) WatchClaims(ctx context.Context, link string, addrs []netip.Addr, onClaim func(Claim)) error {
	l, err := lans.kernel.Link(link)
	if err != nil {
		return fmt.Errorf("watch for address conflicts: %w", err)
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
		return fmt.Errorf("watch %s for address conflicts: %w", link, err)
	}
	return nil
}

// readClaims reads claims from one socket until ctx is done or an error occurs, and then closes the
// socket.
func (lans LANs) readClaims(
	ctx context.Context, conn kernel.PacketSocket, watched map[netip.Addr]bool, onClaim func(Claim),
) error {
	defer conn.Close()
	macs := ownMACs{kernel: lans.kernel}
	start := time.Now()
	read := 0
	dropped := 0
	return conn.Receive(ctx, func(_ time.Time, frame []byte) error {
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
		start = time.Now()
		read = 0
		return nil
	})
}

// ownMACs caches this host's MAC addresses for up to a second, because claims can arrive at a high
// rate.
type ownMACs struct {
	kernel   *kernel.Kernel
	known    map[string]bool
	loadedAt time.Time
}

// contains reports whether mac belongs to this host. Virtual router MAC addresses are excluded: the
// kernel does not deliver the frames that the local virtual MAC interface sends, so a frame from
// that address comes from another router.
func (o *ownMACs) contains(mac net.HardwareAddr) (bool, error) {
	if o.known == nil || time.Since(o.loadedAt) > ownMACsTTL {
		links, err := o.kernel.CachedDevices()
		if err != nil {
			return false, err
		}
		o.known = map[string]bool{}
		o.loadedAt = time.Now()
		for _, link := range links {
			if l := kernel.InfoOf(link.Attrs()); l.VirtualOn == 0 {
				o.known[string(l.MAC)] = true
			}
		}
	}
	return o.known[string(mac)], nil
}
