package bubble

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// A missedReplacement is a cluster of three voters, one of which missed the replacement of another.
type missedReplacement struct {
	*testCluster
	informed *host // was a voter before, during and after the replacement
	added    *host // the new node
	absent   *host // missed the replacement; nil if the shared witness did
}

// TestVoterMissedReplacement checks the ways out in docs/nodes.md#if-a-voter-missed-a-change.
func TestVoterMissedReplacement(t *testing.T) {
	tier.Long(t)
	for _, tt := range []struct {
		name          string
		sharedWitness bool
		resolve       func(missedReplacement)
	}{
		{"three hosts/restart", false, missedReplacement.restartInformed},
		{"three hosts/recover", false, missedReplacement.recoverAdded},
		{"shared witness/restart", true, missedReplacement.restartInformed},
		{"shared witness/restart the witness", true, missedReplacement.restartWitness},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := newMissedReplacement(t, tt.sharedWitness)
				m.run(time.Minute)
				if leader := m.leader(); leader != nil {
					m.fail("%s is the leader, want none, as docs/nodes.md describes", leader.name())
				}
				if holders := m.holders(); len(holders) > 0 {
					m.fail("%s holds the VIP without a leader, want the VIP down", holders[0].name())
				}
				tt.resolve(m)
				m.killAll()
			})
		})
	}
}

// newMissedReplacement replaces n2 while the third voter is unreachable. That voter returns only
// after n1 has failed.
func newMissedReplacement(t *testing.T, sharedWitness bool) missedReplacement {
	var m missedReplacement
	var disconnect, reconnect func()
	if sharedWitness {
		m.testCluster, _ = newHostsWithWitness(t, 3, 1)
		// The witness must keep running; see restartWitness.
		disconnect = func() { m.setWitnessBlocked(true) }
		reconnect = func() { m.setWitnessBlocked(false) }
	} else {
		m.testCluster = newCluster(t, 4, 1)
		m.absent = m.hosts[2]
		disconnect = func() { m.absent.proc.kill(true) }
		reconnect = m.absent.start
	}
	m.founders = len(m.hosts) - 1
	m.informed = m.hosts[0]
	m.added = m.hosts[m.founders]
	m.form()
	m.awaitVoterCount(3)
	m.run(5 * time.Second) // until every voter has the whole log

	disconnect()
	m.added.start()
	m.awaitVoterCount(4)
	m.run(10 * time.Second) // the leadership may move after the promotion
	replaced := m.hosts[1]
	removal := core.Removal{Node: replaced.name(), Force: true} // n2 may own a group
	if err := m.leader().proc.member.Agent().Remove(t.Context(), removal); err != nil {
		m.fail("Remove(%s) = %v, want nil", replaced.name(), err)
	}
	m.awaitVoterCount(3)
	replaced.proc.kill(true)
	m.settle(settleBound)

	m.informed.proc.kill(true)
	m.run(time.Second)
	reconnect()
	return m
}

func (m missedReplacement) setWitnessBlocked(blocked bool) {
	for _, h := range m.hosts {
		m.net.setBlocked(h.addr.Addr(), m.witness.at.Addr(), blocked)
		m.net.setBlocked(m.witness.at.Addr(), h.addr.Addr(), blocked)
	}
}

func (m missedReplacement) awaitVoterCount(n int) {
	m.t.Helper()
	m.await("the change of voters to be committed", voteBound, func() bool {
		log := m.informed.proc.member.Raft().VoterLog()
		return len(log.Last.Voters) == n && log.LastCommitted
	})
}

// restartInformed starts the failed voter, and checks that the cluster then tolerates its loss.
func (m missedReplacement) restartInformed() {
	m.informed.start()
	m.settle(settleBound)
	m.loseAfterWait(m.informed, m.informed)
}

// restartWitness makes the shared witness forget the voter set, which it keeps only in memory.
func (m missedReplacement) restartWitness() {
	m.witness.kill()
	m.witness.start()
	m.servedBy(settleBound, m.added)
}

// recoverAdded recovers the cluster on the new node, and checks that the other survivor joins it.
func (m missedReplacement) recoverAdded() {
	m.added.proc.stop()
	m.absent.proc.stop()
	m.absent.loseDisk()
	m.recover(m.added)
	m.added.start()
	m.servedBy(settleBound, m.added)
	m.absent.extraPeers = []*host{m.added}
	m.absent.start()
	m.awaitVoters(m.added, m.absent)
}
