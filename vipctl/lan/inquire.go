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

// Inquire asks the device's LAN who has an address, by ARP probe or Neighbor Solicitation, again and again until ctx
// ends. Then it returns nil. That changes nobody's cache. It calls asked for each question that has left, with the
// time. It calls answered for each answer, with the time when the kernel got it and the hardware address that it names.
// Each of them has a goroutine of its own. A question that the fence stops does not count as asked. For IPv6 addresses,
// announcements and answers to others count as answers too, because they look the same.
func (lans LANs) Inquire(ctx context.Context, link string, addr netip.Addr, interval time.Duration,
	onSent func(time.Time), onReply func(time.Time, net.HardwareAddr)) error {
	fail := func(err error) error { return fmt.Errorf("ask who has %s on %s: %w", addr, link, err) }
	l, err := lans.kernel.Link(link)
	if err != nil {
		return fail(err)
	}
	if !l.HasNeighbours() {
		return fail(errors.New("the device has no Ethernet address, so nobody can be asked"))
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
	if err := conn.Stamp(); err != nil {
		return fail(err)
	}
	g, groupCtx := errgroup.WithContext(ctx)
	g.Go(func() error {
		return conn.Hear(groupCtx, func(at time.Time, frame []byte) error {
			if claimed, mac, ok := vipctl.ParseConflict(frame); ok && claimed == p.addrs[0] && (claimed.Is6() || isProbeReply(frame, l.MAC)) {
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

// answersProbe reports whether an ARP packet answers a probe from a hardware address. It does if it is a reply to that
// address and, as the probe had no sender address, to none.
func isProbeReply(frame []byte, mac net.HardwareAddr) bool {
	const operation, target = 14 + 6, 14 + 24
	return len(frame) >= target+4 && bytes.Equal(frame[:6], mac) && frame[operation+1] == 2 && [4]byte(frame[target:]) == [4]byte{}
}
