package wire

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
	"github.com/quorate/quorate/vrrpcompat"
)

// flood sends bad packets at the given rate until ctx is done, and returns how many it sent.
func flood(ctx context.Context, c tap, frame []byte, perSecond int) (sent int, err error) {
	const batch = 10 * time.Millisecond
	tick := time.NewTicker(batch)
	defer tick.Stop()
	began := time.Now()
	to := &packet.Addr{HardwareAddr: frame[:6]}
	for {
		for due := int(time.Since(began).Seconds() * float64(perSecond)); sent < due; sent++ {
			binary.BigEndian.PutUint32(frame[len(frame)-4:], uint32(sent))
			if _, err := c.WriteTo(frame, to); err != nil {
				return sent, err
			}
		}
		select {
		case <-ctx.Done():
			return sent, nil
		case <-tick.C:
		}
	}
}

// TestFlood sends 10,000 bad packets per second. Each must be counted as received or dropped, no
// outgoing advert may be lost or delayed by a whole interval, and valid adverts must still be
// received.
func TestFlood(t *testing.T) {
	tier.Long(t)
	const attempts = 4 // a busy machine can stall the process in the middle of a call
	for _, f := range families {
		t.Run(f.String(), func(t *testing.T) {
			var delays []time.Duration
			for range attempts {
				delay := underFlood(t, f)
				if delay < floodInterval {
					return
				}
				delays = append(delays, delay)
				eventually.RecordRetry(t, "the slowest Send took %v, want less than %v", delay, floodInterval)
			}
			t.Errorf("the slowest Send in each of %d floods took %v, want less than the advert interval, %s",
				attempts, delays, floodInterval)
		})
	}
}

const floodInterval = 200 * time.Millisecond

// underFlood checks that every packet is accounted for during a flood, and returns the duration of
// the slowest Send on the flooded host. The time between two adverts is not measured, because that
// depends on when the test itself is scheduled.
func underFlood(t *testing.T, f vrrpcompat.Family) (slowest time.Duration) {
	t.Helper()
	const rate, duration = 10_000, 3 * time.Second
	a, b := newHosts(t)
	var bad, good, delivered atomic.Int64
	local := &station{host: a}
	remote := &station{host: b}
	local.start(t, Options{Receive: func(p *Packet) {
		meta, why := p.Admit(nil)
		if why == 0 {
			if _, _, err := vrrpcompat.Decode(p.Payload, meta, nil); err == nil {
				good.Add(1)
				return
			}
		}
		bad.Add(1)
	}})
	source := a.source(t, f)
	remote.start(t, Options{Receive: func(p *Packet) {
		if p.Source == source && p.Reason == 0 {
			delivered.Add(1)
		}
	}})
	must.Do(t, errors.Join(local.Listen(a.ifname, f), remote.Listen(b.ifname, f)))
	tap := b.tap(t)
	frame := badFrame(t, b, f)
	ctx, cancel := context.WithTimeout(t.Context(), duration)
	defer cancel()
	flooded := make(chan error, 1)
	sent := 0
	go func() {
		var err error
		sent, err = flood(ctx, tap, frame, rate)
		flooded <- err
	}()
	began := cpuTime(t)
	advertsSent := int64(0)
	for ticks := time.Tick(floodInterval); ctx.Err() == nil; advertsSent++ {
		start := time.Now()
		err := local.sendAdvert(advert(f))
		slowest = max(slowest, time.Since(start))
		if err := errors.Join(err, remote.sendAdvert(advert(f))); err != nil {
			t.Errorf("Send() during the flood = %v, want nil", err)
		}
		select {
		case <-ticks:
		case <-ctx.Done():
		}
	}
	must.Do(t, <-flooded)
	used := cpuTime(t) - began
	waitFor(t, "every packet to be counted", func() error {
		if got := bad.Load() + good.Load() + int64(local.Overruns()); got != int64(sent)+advertsSent {
			return fmt.Errorf("%d packets received or dropped, want %d", got, int64(sent)+advertsSent)
		}
		if got := delivered.Load(); got != advertsSent {
			return fmt.Errorf("the neighbour received %d adverts, want %d", got, advertsSent)
		}
		return nil
	})
	if good.Load() > advertsSent || good.Load()+int64(local.Overruns()) < advertsSent {
		t.Errorf("received %d valid adverts with %d overruns, want all %d except for overruns",
			good.Load(), local.Overruns(), advertsSent)
	}
	t.Logf("%d bad packets in %s, %d overruns, %d of %d valid adverts received; slowest Send %s; CPU time %s",
		sent, duration, local.Overruns(), good.Load(), advertsSent, slowest, used)
	return slowest
}

// cpuTime returns the CPU time that this process has used.
func cpuTime(t *testing.T) time.Duration {
	t.Helper()
	var r unix.Rusage
	must.Do(t, unix.Getrusage(unix.RUSAGE_SELF, &r))
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// badFrame returns a frame with an advert of an undefined version.
func badFrame(t *testing.T, from host, f vrrpcompat.Family) []byte {
	t.Helper()
	source := from.source(t, f)
	message := must.Get(advert(f).AppendTo(nil, source, f.Group(), vrrpcompat.ChecksumPseudoHeader))(t)
	message[0] = 0x51
	return forged{from: source, to: f.Group(), hops: 255, payload: message}.frame(from.mac(t), nil)
}

// TestOverrun checks that packets dropped while the receiver is blocked are counted, and that the
// queued ones are then read within the listener's rate limit.
func TestOverrun(t *testing.T) {
	a, b := newHosts(t)
	for _, f := range families {
		t.Run(f.String(), func(t *testing.T) {
			var once sync.Once
			release := make(chan struct{})
			received := make(chan vrrpcompat.VRID, 1<<16)
			local := &station{host: a}
			local.start(t, Options{Receive: func(p *Packet) {
				<-release
				received <- p.VRID()
			}})
			unblock := func() { once.Do(func() { close(release) }) }
			t.Cleanup(unblock) // runs before the cleanup that waits for Run
			must.Do(t, local.Listen(a.ifname, f))
			remote := &station{host: b}
			remote.start(t, Options{Receive: func(*Packet) {}})
			sent := 0
			for local.Overruns() == 0 {
				if sent++; sent == 1<<16 {
					t.Fatalf("Overruns() = 0 after %d packets to a blocked receiver, want the socket buffer to overflow",
						sent)
				}
				must.Do(t, remote.sendAdvert(advert(f)))
			}
			began := time.Now()
			got := 0
			unblock()
			waitFor(t, "an advert sent after the overrun", func() error {
				if err := remote.sendAdvert(advertWithVRID(f, 99)); err != nil {
					return err
				}
				for {
					select {
					case vrid := <-received:
						if vrid == 99 {
							return nil
						}
						got++
					default:
						return fmt.Errorf("received only %d of the %d earlier packets so far", got, sent)
					}
				}
			})
			if got >= sent {
				t.Errorf("received %d of %d packets despite %d overruns, want fewer than were sent",
					got, sent, local.Overruns())
			}
			if least := time.Duration(got/readBurst-1) * readWindow; time.Since(began) < least {
				t.Errorf("read %d packets in %s, want the rate limit to make it take at least %s",
					got, time.Since(began), least)
			}
			local.Unlisten(a.ifname, f)
			if local.Overruns() == 0 {
				t.Error("Overruns() after Unlisten = 0, want the earlier count")
			}
		})
	}
}
