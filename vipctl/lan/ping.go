package lan

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl"
)

// Ping pings addr on an interface with an ARP probe or Neighbor Solicitation every interval
// until ctx is done, and then returns nil. The probes do not change any neighbor's cache.
//
// It calls onSent with the send time of each probe, except for probes dropped by the fence. It
// calls onReply for each reply, with the time at which the kernel received it and the MAC address
// that it gives. The two callbacks run on separate goroutines. For IPv6, announcements and replies
// to other hosts also count as replies, because they are indistinguishable.
func (lans LANs) Ping(ctx context.Context, link string, addr netip.Addr, interval time.Duration,
	onSent func(time.Time), onReply func(time.Time, net.HardwareAddr)) error {
	fail := func(err error) error { return fmt.Errorf("resolve %s on %s: %w", addr, link, err) }
	l, err := lans.kernel.Link(link)
	if err != nil {
		return fail(err)
	}
	if !l.HasNeighbours() {
		return fail(errors.New("the interface has no Ethernet address, so it cannot send probes"))
	}
	p := &probe{lans: lans, link: l, addrs: []netip.Addr{addr.WithZone("")}}
	frames, err := p.buildFrames()
	if err != nil {
		return fail(err)
	}
	conn, err := p.listen()
	if err != nil {
		return fail(err)
	}
	defer conn.Close()
	if err := conn.EnableTimestamps(); err != nil {
		return fail(err)
	}
	g, groupCtx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return conn.Receive(groupCtx, func(at time.Time, frame []byte) error {
			claimed, mac, ok := vipctl.ParseConflict(frame)
			if !ok || claimed != p.addrs[0] {
				return nil
			}
			if claimed.Is6() || isProbeReply(frame, l.MAC) {
				onReply(at, mac)
			}
			return nil
		})
	})
	g.Go(func() error {
		for range syncx.Ticks(groupCtx, interval) {
			at := time.Now()
			switch err := conn.Send(frames); {
			case err == nil:
				onSent(at)
			case !errors.Is(err, unix.ENOBUFS):
				return err
			}
		}
		return nil
	})
	if err := g.Wait(); err != nil && ctx.Err() == nil {
		return fail(err)
	}
	return nil
}

// isProbeReply reports whether an ARP frame is the reply to a probe from mac: an ARP reply sent to
// mac whose target protocol address is 0.0.0.0, the sender address of a probe.
func isProbeReply(frame []byte, mac net.HardwareAddr) bool {
	const operation, target = 14 + 6, 14 + 24
	if len(frame) < target+4 {
		return false
	}
	isReply := frame[operation+1] == 2
	targetUnspecified := [4]byte(frame[target:]) == [4]byte{}
	return bytes.Equal(frame[:6], mac) && isReply && targetUnspecified
}
