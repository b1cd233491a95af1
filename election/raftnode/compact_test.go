package raftnode

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// However often owners change, the log and the state stay small, and a restarted node restores the
// same state.
func TestCompaction(t *testing.T) {
	changes := tier.Size(10_000, 100_000)
	withLAN(t, 1, func(t *testing.T, l *lan) {
		l.form()
		h := l.hosts[0]
		var small int
		for i := range changes {
			l.propose(h, assign(h, h.self.ID))
			if i == 2*fsm.HistoryLength {
				small = encodedSize(t, h.State())
			}
			if i%(10*snapshotThreshold) == 0 {
				time.Sleep(5 * time.Minute) // hashicorp/raft checks every 2 to 4 minutes whether a snapshot is due
			}
		}
		time.Sleep(5 * time.Minute)
		st := h.State()
		if got := encodedSize(t, st); got > small+small/4 || len(st.Events) != fsm.HistoryLength {
			t.Errorf("the state has %d bytes and %d events, want at most 25%% above the earlier %d bytes, and %d events",
				got, len(st.Events), small, fsm.HistoryLength)
		}
		first := must.Get(h.log.FirstIndex())(t)
		last := must.Get(h.log.LastIndex())(t)
		if last < uint64(changes) || last-first > 2*(snapshotThreshold+trailingLogs) {
			t.Errorf("the log has entries %d to %d after %d changes, want all changes logged and at most %d entries kept",
				first, last, changes, 2*(snapshotThreshold+trailingLogs))
		}
		must.Do(t, h.stop())
		h = l.start(0)
		waitUntil(t, "the restarted node leads again", func() bool { return h.Leader().Self && h.State().Term == h.Leader().Term })
		if got, want := h.State().Assignments["web"], st.Assignments["web"]; got != want {
			t.Errorf("assignment of web after a restart = %+v, want %+v", got, want)
		}
	})
}

func encodedSize(t *testing.T, st *fsm.State) int {
	t.Helper()
	b := must.Get(st.Encode())(t)
	return len(b)
}
