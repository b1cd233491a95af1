package election

import (
	"reflect"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
)

// TestLinkCountersOnTheWire checks that the counters survive encoding, and that a truncated list is
// ignored like any unknown trailer.
func TestLinkCountersOnTheWire(t *testing.T) {
	r := Renewal{
		Parts:  1,
		Others: NonvoterReport{Say: ReachableExceptListed},
		Links:  []LinkCounters{{Voter: 7, Sent: 65535, Received: 2, Echo: 1<<32 - 1}},
	}
	datagram := AppendRenewal(nil, r)[0]
	for cut, want := range map[int][]LinkCounters{0: r.Links, 1: nil, 12: nil} {
		msg, err := Decode(datagram[:len(datagram)-cut])
		if err != nil {
			t.Fatal(err)
		}
		if got := msg.(Renewal).Links; !reflect.DeepEqual(got, want) {
			t.Errorf("Links decoded without the last %d bytes = %v, want %v", cut, got, want)
		}
	}
}

// TestLinkMeter runs a link that loses every fourth renewal in one direction, for long enough that
// the counters and the echo wrap around.
func TestLinkMeter(t *testing.T) {
	const (
		interval = 62 * time.Millisecond
		oneWay   = 10 * time.Millisecond
		lease    = 250 * time.Millisecond
	)
	a, b := fsm.InstanceID{1}, fsm.InstanceID{2}
	var atA, atB LinkMeter
	send := func(now Instant, from, to *LinkMeter, receiver fsm.InstanceID, lost bool) {
		r := Renewal{Stamp: Timestamp{At: now}, Links: []LinkCounters{from.Counters(now, receiver)}}
		from.OnSent()
		if !lost {
			to.OnReceived(now.Add(oneWay), r, receiver, lease)
		}
	}
	now := Instant(time.Hour)
	for i := range 80_000 {
		send(now, &atA, &atB, b, i%4 == 0)
		send(now.Add(interval/2), &atB, &atA, a, false)
		now = now.Add(interval)
	}
	q, ok := atA.Quality()
	if !ok || q.LossOut < 0.24 || q.LossOut > 0.26 || q.LossIn != 0 || (q.RTT-2*oneWay).Abs() > 100*time.Microsecond {
		t.Errorf("Quality() = %+v, %v; want 25%% outbound loss, no inbound loss and a round trip of 20 ms", q, ok)
	}
	if got, _ := atA.SustainedQuality(); got != q {
		t.Errorf("SustainedQuality() = %+v, want %+v like Quality, because the loss is steady", got, q)
	}
}

// TestPauseIsNotLoss pauses one end of a link that loses nothing. The receive queue of that node
// holds only the first renewals that arrive during the pause.
func TestPauseIsNotLoss(t *testing.T) {
	const (
		lease    = time.Second
		interval = lease / 16 // with retransmissions
	)
	for name, tc := range map[string]struct {
		paused, queued int // in intervals
		clockStops     bool
	}{
		"four leases":          {paused: 64, queued: 8},
		"just over a lease":    {paused: 18, queued: 8},
		"shorter than a lease": {paused: 14, queued: 7},
		"without a queue":      {paused: 14},
		"with a stopped clock": {paused: 64, queued: 8, clockStops: true},
		"short, clock stopped": {paused: 14, clockStops: true},
	} {
		t.Run(name, func(t *testing.T) {
			type end struct {
				LinkMeter
				id  fsm.InstanceID
				now Instant
			}
			running := &end{id: fsm.InstanceID{1}, now: Instant(time.Hour)}
			paused := &end{id: fsm.InstanceID{2}, now: Instant(2 * time.Hour)}
			renew := func(from, to *end) Renewal {
				from.OnSent()
				return Renewal{Stamp: Timestamp{At: from.now}, Links: []LinkCounters{from.Counters(from.now, to.id)}}
			}
			exchange := func(rounds int) {
				for range rounds {
					running.OnReceived(running.now, renew(paused, running), running.id, lease)
					paused.OnReceived(paused.now, renew(running, paused), paused.id, lease)
					running.now = running.now.Add(interval)
					paused.now = paused.now.Add(interval)
				}
			}
			exchange(160)
			var sent []Renewal
			for range tc.paused {
				sent = append(sent, renew(running, paused))
				running.now = running.now.Add(interval)
				if !tc.clockStops {
					paused.now = paused.now.Add(interval)
				}
			}
			for _, r := range sent[:tc.queued] {
				paused.OnReceived(paused.now, r, paused.id, lease)
			}
			exchange(16)
			for side, e := range map[string]*end{"running": running, "paused": paused} {
				if q, ok := e.SustainedQuality(); !ok || q.Loss() != 0 {
					t.Errorf("SustainedQuality() on the %s node = %+v, %v; want no loss", side, q, ok)
				}
			}
		})
	}
}

// TestOvertakenRenewalIsNotLost delivers one of two skipped renewals late, and repeats every datagram.
func TestOvertakenRenewalIsNotLost(t *testing.T) {
	self := fsm.InstanceID{1}
	renewal := func(sent uint16) Renewal {
		return Renewal{Links: []LinkCounters{{Voter: idPrefix(self), Sent: sent}}}
	}
	var m LinkMeter
	for _, sent := range []uint16{65534, 65535, 2, 3} {
		m.OnReceived(0, renewal(sent), self, time.Second)
	}
	for _, sent := range []uint16{0, 0, 65535, 2, 3} {
		m.OnOutdated(renewal(sent), self)
	}
	if q, _ := m.SustainedQuality(); q.LossIn != 1.0/minLossSample {
		t.Errorf("SustainedQuality().LossIn = %v, want one lost renewal in %d", q.LossIn, minLossSample)
	}
}
