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
}
