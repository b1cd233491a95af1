package cluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/syncx"
)

// backlogConfig returns what Raft needs to keep log entries on the shared witness, or nil if none is
// configured.
func (m *Member) backlogConfig() *raftnode.BacklogConfig {
	if !m.cfg.Witness.Addr.IsValid() {
		return nil
	}
	return &raftnode.BacklogConfig{
		Keys: func() [][]byte { return m.secrets.Keys().BacklogSecrets() },
		Dial: m.link.DialRaft, // bypasses the pool, whose connections the election needs
		OnChange: func(state raftnode.BacklogState) {
			m.agent.Post(core.WitnessBacklogChanged{Complete: state == raftnode.BacklogComplete})
		},
	}
}

// describeBacklog adds a problem to s if a host lacks log entries that the witness cannot supply. The caller
// must hold w.mu.
func (w *witnessClient) describeBacklog(s *nodestatus.Status) {
	isBehindWitness := w.lastIndex > 0 && w.lastIndex > w.raft.Stats().LastIndex
	lagging := votingHosts(s.Members, nodestatus.MemberStatus.LacksEntries)
	if !isBehindWitness && len(lagging) == 0 || w.raft.BacklogState() != raftnode.BacklogIncomplete {
		return
	}
	witnessVotes := slices.ContainsFunc(s.Members, func(m nodestatus.MemberStatus) bool {
		return m.Voter && m.Address == w.addr().String()
	})
	switch leader := w.raft.Leader(); {
	case leader.ID.IsZero() && isBehindWitness:
		s.AddProblem(nodestatus.CodeLogIncomplete,
			"this host lacks log entries that the other host and the witness committed while it was down, and "+
				"cannot get them from the witness: start quorate on the other host; if that host is permanently lost, "+
				"run `quorate recover` on this one")
	case leader.Self && witnessVotes && len(lagging) > 0:
		s.AppendProblems(nodestatus.Problem{
			Code: nodestatus.CodeBacklogIncomplete,
			Message: fmt.Sprintf("the witness at %s does not have the log entries that are missing on %s: a host "+
				"without them cannot take over", w.addr(), humanize.JoinTruncated(lagging)),
			Hint: "keep this host running until the others have caught up. If this persists, upgrade the witness, or " +
				"look in its log for a lack of space",
		})
	}
}

// votingHosts returns the names of the voters that match and are not witnesses.
func votingHosts(members []nodestatus.MemberStatus, match func(nodestatus.MemberStatus) bool) (names []string) {
	for _, m := range members {
		if m.Voter && m.Role != fsm.Witness.String() && match(m) {
			names = append(names, m.Name)
		}
	}
	return names
}

// catchUpTimeout is how long awaitLaggingHosts waits. A host that the leader reaches needs far less.
const catchUpTimeout = 5 * time.Second

// awaitLaggingHosts waits until every voting host has applied the entries that any node has applied now. It
// returns the hosts that have not done so in time.
func (m *Member) awaitLaggingHosts(ctx context.Context) (lagging []string, _ error) {
	s, err := m.agent.Status(ctx)
	var target uint64
	for _, member := range s.Members {
		target = max(target, member.Applied)
	}
	isLagging := func(member nodestatus.MemberStatus) bool { return member.Applied < target }
	for deadline := time.Now().Add(catchUpTimeout); err == nil; s, err = m.agent.Status(ctx) {
		lagging = votingHosts(s.Members, isLagging)
		if len(lagging) == 0 || time.Now().After(deadline) {
			return lagging, nil
		}
		syncx.Sleep(ctx, 100*time.Millisecond)
	}
	return nil, err
}
