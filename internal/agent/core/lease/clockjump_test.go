package lease

import (
	"testing"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

const (
	jumpLease = time.Second
	jumpRenew = jumpLease / 4
)

// A clockRig feeds a Manager with the renewals and replies of its peers, all of which vote.
type clockRig struct {
	*Manager
	peerClock election.Instant // the same on all peers
	peerBoot  election.BootID
	delay     time.Duration // of each datagram from a peer
	suspected bool
	lost      time.Duration
}

func newClockRig(selfVotes bool, peers int) *clockRig {
	self := fsm.InstanceID{0xff}
	s := core.NewNodeState(core.Config{Self: fsm.Node{ID: self}, StartedAt: 1, Lease: jumpLease, RenewInterval: jumpRenew})
	var voters election.VoterSet
	for i := range peers {
		voters.Voters = append(voters.Voters, fsm.InstanceID{byte(i + 1)})
	}
	if selfVotes {
		voters.Voters = append(voters.Voters, self)
	}
	s.SetVoterLog(election.VoterLog{Last: voters, LastCommitted: true})
	s.BeginStep(election.Instant(time.Hour))
	return &clockRig{Manager: New(s), peerClock: election.Instant(time.Minute), peerBoot: election.BootID{1}}
}

// pass lets the given times pass on this node's clock and on the peers' clocks.
func (r *clockRig) pass(own, peers time.Duration) {
	r.shared.BeginStep(r.shared.Now.Add(own))
	r.peerClock = r.peerClock.Add(peers)
}

// receive delivers one renewal from each peer.
func (r *clockRig) receive() {
	for _, id := range r.shared.VoterLog.Last.Voters {
		if id == r.shared.Self.ID {
			continue
		}
		stamp := election.Timestamp{Boot: r.peerBoot, At: r.peerClock.Add(-r.delay)}
		jump := r.CompareClocks(election.Renewal{Sender: election.Sender{From: id}, Stamp: stamp})
		r.suspected = r.suspected || jump.Suspected
		r.lost += jump.Lost
	}
}

// run exchanges renewals and replies for the duration d.
func (r *clockRig) run(d time.Duration) {
	for range d / jumpRenew {
		r.pass(jumpRenew, jumpRenew)
		r.receive()
		for _, id := range r.shared.VoterLog.Last.Voters {
			r.recordReply(election.Answer{
				Sender: election.Sender{From: id},
				Echo:   election.Timestamp{Boot: r.shared.Boot, At: r.shared.Now.Add(-r.delay)},
				Groups: []election.GroupAnswer{{Verdict: election.VerdictConfirmed}},
			})
		}
	}
}

func TestOrdinaryFaultsAreNoClockJump(t *testing.T) {
	for name, fault := range map[string]func(r *clockRig){
		"a long delay that ends": func(r *clockRig) {
			r.delay = jumpLease * 7 / 10
			r.run(time.Minute)
		},
		"a delay beyond the lease that ends": func(r *clockRig) {
			r.delay = 3 * jumpLease
			r.run(time.Minute)
		},
		"a stall with a running clock and queued renewals": func(r *clockRig) {
			r.pass(time.Minute, 0)
			for range time.Minute / jumpRenew {
				r.pass(time.Microsecond, jumpRenew)
				r.receive()
			}
		},
		"the most drift during a long partition": func(r *clockRig) { r.pass(time.Hour, time.Hour*101/100) },
		"the most drift in contact": func(r *clockRig) {
			for range 1000 {
				r.pass(jumpRenew, jumpRenew*101/100)
				r.receive()
			}
		},
		"a reboot of the peers, whose first renewal is late": func(r *clockRig) {
			r.peerBoot = election.BootID{2}
			r.pass(jumpRenew, time.Hour)
			r.delay = time.Minute
			r.receive()
		},
		"a pause of the peers' clocks": func(r *clockRig) { r.pass(time.Minute, 0) },
	} {
		r := newClockRig(true, 2)
		r.run(10 * jumpLease)
		fault(r)
		r.delay = 0
		r.run(10 * jumpLease)
		if r.suspected || r.lost != 0 {
			t.Errorf("after %s: suspected = %v, lost = %v; want no clock jump", name, r.suspected, r.lost)
		}
	}
}

func TestLostTimeIsReportedOnce(t *testing.T) {
	const pause = 6 * jumpLease
	for name, tc := range map[string]struct {
		fault func(r *clockRig)
		want  time.Duration
	}{
		"a pause": {func(r *clockRig) { r.pass(0, pause) }, pause},
		"a pause with queued renewals": {func(r *clockRig) {
			for range pause / jumpRenew {
				r.pass(time.Microsecond, jumpRenew)
				r.receive()
			}
		}, pause},
		"pauses in quick and in slow succession": {func(r *clockRig) {
			for _, between := range []time.Duration{jumpRenew, 10 * jumpLease, 0} {
				r.pass(0, pause)
				r.run(between)
			}
		}, 3 * pause},
		"a pause some time after one of the peers' clocks": {func(r *clockRig) {
			r.pass(time.Minute, 0)
			r.run(5 * jumpLease)
			r.pass(0, pause)
		}, pause},
	} {
		r := newClockRig(true, 2)
		r.run(10 * jumpLease)
		tc.fault(r)
		r.run(10 * jumpLease)
		if r.lost > tc.want || r.lost < tc.want-jumpRenew {
			t.Errorf("after %s: lost = %v, want %v or slightly less", name, r.lost, tc.want)
		}
	}
}

func TestSinglePeerProvesNoLostTime(t *testing.T) {
	for _, selfVotes := range []bool{false, true} {
		r := newClockRig(selfVotes, 1)
		r.run(10 * jumpLease)
		r.pass(0, time.Minute)
		r.run(jumpLease)
		if !r.suspected || r.lost != 0 {
			t.Errorf("after a jump of the only peer (this node votes: %v): suspected = %v, lost = %v; want true and 0",
				selfVotes, r.suspected, r.lost)
		}
	}
}
