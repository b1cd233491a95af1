package pathstate

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
)

const (
	lease = time.Second
	renew = lease / 4
	lost  = time.Hour // the delay of a datagram that does not arrive
	start = election.Instant(time.Minute)
)

var ownBoot, peerBoot = election.BootID{1}, election.BootID{2}

func peerStamp(at election.Instant) election.Timestamp {
	return election.Timestamp{Boot: peerBoot, At: at}
}

// healthyPeer returns a Peer that has received a renewal on both paths at start.
func healthyPeer() *Peer {
	p := NewPeer(ownBoot, lease)
	for _, path := range Both {
		p.OnRenewal(start, path, peerStamp(1))
	}
	return p
}

func delayIf(condition bool, d time.Duration) time.Duration {
	if condition {
		return d
	}
	return 0
}

// receiveRenewals delivers 40 renewals with the given delays, and counts the failures of each path.
func receiveRenewals(p *Peer, delay func(i int, on Path) time.Duration) (failures [2]int) {
	const renewals = 40
	for at := time.Duration(0); at <= renewals*renew; at += 5 * time.Millisecond {
		for _, path := range Both {
			for i := 1; i <= renewals; i++ {
				if sent := time.Duration(i) * renew; sent+delay(i, path) == at {
					p.OnRenewal(start.Add(at), path, peerStamp(election.Instant(sent)))
				}
			}
		}
		for path, failed := range p.Expire(start.Add(at)).Failed {
			if failed {
				failures[path]++
			}
		}
	}
	return failures
}

func TestComparison(t *testing.T) {
	for _, tc := range []struct {
		name     string
		delay    func(i int, faulty bool) time.Duration
		failures int
		want     State
	}{
		{"healthy", func(int, bool) time.Duration { return 0 }, 0, Up},
		{"a little slow", func(_ int, faulty bool) time.Duration { return delayIf(faulty, 300*time.Millisecond) }, 0, Up},
		{"single losses", func(i int, faulty bool) time.Duration { return delayIf(faulty && i%10 == 0, lost) }, 0, Up},
		{"losses on both", func(i int, faulty bool) time.Duration { return delayIf(faulty == (i%2 == 0), lost) }, 0, Up},
		{"every other lost", func(i int, faulty bool) time.Duration { return delayIf(faulty && i%2 == 0, lost) }, 17, Unstable},
		{"paused peer", func(i int, _ bool) time.Duration { return delayIf(i > 10 && i < 30, lost) }, 0, Up},
		{"loss, then death", func(i int, faulty bool) time.Duration { return delayIf(i > 9 || i == 9 && faulty, lost) }, 0, Unknown},
		{"dead", func(i int, faulty bool) time.Duration { return delayIf(faulty && i > 10, lost) }, 1, Down},
		{"long queue", func(_ int, faulty bool) time.Duration { return delayIf(faulty, 2*time.Second) }, 1, Down},
		{"flapping", func(i int, faulty bool) time.Duration { return delayIf(faulty && i%10 > 5, lost) }, 4, Unstable},
	} {
		for _, path := range Both {
			t.Run(tc.name+"/"+path.String(), func(t *testing.T) {
				p := healthyPeer()
				got := receiveRenewals(p, func(i int, on Path) time.Duration { return tc.delay(i, on == path) })
				if got[path] != tc.failures || got[path.Other()] != 0 {
					t.Errorf("failures by path = %v, want %d on the faulty path only", got, tc.failures)
				}
				if got := p.State(start.Add(10*time.Second), path); got != tc.want {
					t.Errorf("State() = %s, want %s", got, tc.want)
				}
				if tc.failures > 0 && p.preferred == path {
					t.Errorf("Preferred() = %s, want the other path", path)
				}
			})
		}
	}
}

func TestOnlyFreshReportsCount(t *testing.T) {
	for name, tc := range map[string]struct {
		echo election.Timestamp
		want bool
	}{
		"fresh":        {election.Timestamp{Boot: ownBoot, At: start.Add(-renew)}, true},
		"replayed":     {election.Timestamp{Boot: ownBoot, At: start.Add(-reportTTL)}, false},
		"another boot": {election.Timestamp{Boot: election.BootID{3}, At: start}, false},
	} {
		p := healthyPeer()
		report := Report{Stamp: peerStamp(2), Echo: tc.echo, Failed: [2]bool{First: true}, Query: true}
		a := p.OnReport(start, Second, report)
		if a.Failed[First] != tc.want || a.Reset[First] != tc.want || a.Send == nil || a.Send.Query {
			t.Errorf("%s: OnReport() = %+v, want a reply, and Failed and Reset to be %t", name, a, tc.want)
		}
		if a := p.OnReport(start, First, report); a != (Actions{}) {
			t.Errorf("%s: OnReport(second copy) = %+v, want no action", name, a)
		}
	}
}

func TestNewestReportCounts(t *testing.T) {
	p := healthyPeer()
	echo := election.Timestamp{Boot: ownBoot, At: start}
	older := Report{Stamp: peerStamp(2), Echo: echo, Failed: [2]bool{Second: true}}
	newer := Report{Stamp: peerStamp(3), Echo: echo, Failed: [2]bool{First: true}}
	p.OnReport(start, First, older)
	if a := p.OnReport(start, Second, newer); !a.Reset[First] {
		t.Errorf("OnReport(only the first path has failed now) = %+v, want a reset of that path", a)
	}
	p.OnReport(start, Second, older)
	if got := p.preferred; got != Second {
		t.Errorf("Preferred() after a late copy of the older report = %s, want %s", got, Second)
	}
}

func TestLateCopies(t *testing.T) {
	p := healthyPeer()
	for _, step := range []struct {
		name  string
		at    time.Duration
		on    Path
		stamp election.Instant
		want  bool
	}{
		{"first copy", renew, First, 2, false},
		{"second copy", renew, Second, 2, false},
		{"last renewal before a pause", 2 * renew, First, 3, false},
		{"its copy, a lease later", 2*renew + lease, Second, 3, true},
		{"a replay on the good path", 2*renew + lease, First, 3, false},
		{"a new renewal on the slow path", 2 * lease, Second, 4, false},
	} {
		p.OnRenewal(start.Add(step.at), step.on, peerStamp(step.stamp))
		if got := p.IsLateCopy(step.on, election.Renewal{}); got != step.want {
			t.Errorf("%s: IsLateCopy() = %t, want %t", step.name, got, step.want)
		}
		if p.IsLateCopy(step.on, election.Release{}) {
			t.Errorf("%s: IsLateCopy(a release) = true, want false", step.name)
		}
	}
}

// TestUnconfirmedAddress checks that a node never relies on an address that may belong to another host.
func TestUnconfirmedAddress(t *testing.T) {
	p := NewPeer(ownBoot, lease)
	p.OnRenewal(start, First, peerStamp(1))
	if a := p.OnCarrierLost(start, First); a.Reset[First] || p.ShouldDial(start, Second, time.Hour, true) {
		t.Errorf("OnCarrierLost() = %+v, and the state is %+v; want no use of the second path", a, p)
	}
	if a := p.Tick(start, false); a.Send == nil || !a.Send.Query {
		t.Errorf("Tick() = %+v, want a query", a)
	}
	p.OnRenewal(start, Second, peerStamp(1))
	if a, state := p.Tick(start, false), p.State(start, Second); a.Send != nil || state != Up {
		t.Errorf("after the confirmation, Tick() = %+v and State() = %s, want no report and %s", a, state, Up)
	}
}

func TestLastPathIsNotReset(t *testing.T) {
	p := healthyPeer()
	p.OnCarrierLost(start, First)
	if a := p.OnCarrierLost(start, Second); a.Reset != [2]bool{} {
		t.Errorf("OnCarrierLost(the last path) = %+v, want no reset", a)
	}
	if a := p.OnRenewal(start, First, peerStamp(2)); !a.Reset[Second] || p.preferred != First {
		t.Errorf("when the first path recovers, OnRenewal() = %+v, want the connections to move to it", a)
	}
}

func TestReportEncoding(t *testing.T) {
	r := Report{Stamp: peerStamp(3), Echo: election.Timestamp{Boot: ownBoot, At: 4}, Failed: [2]bool{Second: true}, Query: true}
	r.Received = [2]election.Instant{5, 6}
	r.MajorityAt = [2]election.Instant{7, 8}
	const want = "020000000000000000000000000000000000000000000003" +
		"010000000000000000000000000000000000000000000004" + "0001" + "01" +
		"0000000000000005" + "0000000000000006" + "0000000000000007" + "0000000000000008"
	if got := hex.EncodeToString(r.Encode()); got != want {
		t.Errorf("Encode() = %s, want %s", got, want)
	}
}

func FuzzDecodeReport(f *testing.F) {
	valid := Report{Stamp: peerStamp(3), Query: true}.Encode()
	f.Add(valid[1:])
	f.Add(append(valid, "a later field"...))
	f.Fuzz(func(t *testing.T, payload []byte) {
		r, err := DecodeReport(payload)
		if (err != nil) != (len(payload) < len(valid)) {
			t.Fatalf("DecodeReport(%x) = %v, want an error only for a short payload", payload, err)
		}
		if again, _ := DecodeReport(r.Encode()); again != r {
			t.Errorf("the report changed from %+v to %+v in a round trip", r, again)
		}
		p := healthyPeer()
		NewNetworks(fsm.InstanceID{1}, renew).Observe(start, fsm.InstanceID{2}, p, p.OnReport(start, Second, r))
	})
}
