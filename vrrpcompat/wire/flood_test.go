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

// flood sends bad packets at a rate until ctx ends, and says how many.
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
			t.Errorf("the interval is %s; the slowest Send in each of %d attempts: %v", floodInterval, attempts, delays)
		})
	}
}

const floodInterval = 200 * time.Millisecond

// underFlood checks that every packet is accounted for during a flood, and returns the duration of
// the slowest Send on the flooded host. The time between two adverts is not measured, because that
// depends on when the test itself is scheduled.
func underFlood(t *testing.T, f vrrpcompat.Family) (slowest time.Duration) {
	t.Helper()
	const rate, lasts = 10_000, 3 * time.Second
	a, b := newHosts(t)
	var bad, good, delivered atomic.Int64
	us := &station{host: a}
	them := &station{host: b}
	us.start(t, Options{Receive: func(p *Packet) {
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
	them.start(t, Options{Receive: func(p *Packet) {
		if p.Source == source && p.Reason == 0 {
			delivered.Add(1)
		}
	}})
	must.Do(t, errors.Join(us.Listen(a.ifname, f), them.Listen(b.ifname, f)))
	tap := b.tap(t)
	frame := badFrame(t, b, f)
	ctx, cancel := context.WithTimeout(t.Context(), lasts)
	defer cancel()
	flooded := make(chan error, 1)
	sent := 0
	go func() {
		var err error
		sent, err = flood(ctx, tap, frame, rate)
		flooded <- err
	}()
	began := processor(t)
	said := int64(0)
	for usual := time.Tick(floodInterval); ctx.Err() == nil; said++ {
		start := time.Now()
		err := us.say(advert(f))
		slowest = max(slowest, time.Since(start))
		if err := errors.Join(err, them.say(advert(f))); err != nil {
			t.Error(err)
		}
		select {
		case <-usual:
		case <-ctx.Done():
		}
	}
	must.Do(t, <-flooded)
	used := processor(t) - began
	waitFor(t, "all packets", func() error {
		if got := bad.Load() + good.Load() + int64(us.Overruns()); got != int64(sent)+said {
			return fmt.Errorf("%d of %d accounted for", got, int64(sent)+said)
		}
		if got := delivered.Load(); got != said {
			return fmt.Errorf("the neighbour received %d of %d adverts", got, said)
		}
		return nil
	})
	if good.Load() > said || good.Load()+int64(us.Overruns()) < said {
		t.Errorf("%d of %d good adverts heard", good.Load(), said)
	}
	t.Logf("%d bad packets in %s, %d overruns, %d of %d good ones heard; the slowest Send took %s; %s of processor for both sides",
		sent, lasts, us.Overruns(), good.Load(), said, slowest, used)
	return slowest
}

// processor is the time that this process has had of the processors.
func processor(t *testing.T) time.Duration {
	t.Helper()
	var r unix.Rusage
	must.Do(t, unix.Getrusage(unix.RUSAGE_SELF, &r))
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// badFrame is an advert of a version that there is not.
func badFrame(t *testing.T, from host, f vrrpcompat.Family) []byte {
	t.Helper()
	source := from.source(t, f)
	message := must.Get(advert(f).AppendTo(nil, source, f.Group(), vrrpcompat.PseudoHeader))(t)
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
			heard := make(chan vrrpcompat.VRID, 1<<16)
			us := &station{host: a}
			us.start(t, Options{Receive: func(p *Packet) {
				<-release
				heard <- p.VRID()
			}})
			letGo := func() { once.Do(func() { close(release) }) }
			t.Cleanup(letGo) // before Run is waited for
			must.Do(t, us.Listen(a.ifname, f))
			them := &station{host: b}
			them.start(t, Options{Receive: func(*Packet) {}})
			sent := 0
			for us.Overruns() == 0 {
				if sent++; sent == 1<<16 {
					t.Fatal("the buffer is never full")
				}
				must.Do(t, them.say(advert(f)))
			}
			began := time.Now()
			got := 0
			letGo()
			waitFor(t, "another advert", func() error {
				if err := them.say(marked(f, 99)); err != nil {
					return err
				}
				for {
					select {
					case vrid := <-heard:
						if vrid == 99 {
							return nil
						}
						got++
					default:
						return fmt.Errorf("%d of %d heard so far", got, sent)
					}
				}
			})
			if got >= sent {
				t.Errorf("%d heard, %d sent, %d lost", got, sent, us.Overruns())
			}
			if least := time.Duration(got/readBurst-1) * readWindow; time.Since(began) < least {
				t.Errorf("%d packets read in %s, want at least %s", got, time.Since(began), least)
			}
			us.Unlisten(a.ifname, f)
			if us.Overruns() == 0 {
				t.Error("what was lost is forgotten")
			}
		})
	}
}
