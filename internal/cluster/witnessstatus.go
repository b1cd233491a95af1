package cluster

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"slices"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/gossip"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/witness"
)

// describe adds the witness's address and any problems with it to s. While s shows a problem, it
// also makes this node register more often.
func (w *witnessClient) describe(s *nodestatus.Status) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.describeBacklog(s)
	if w.addr().IsValid() && s.ClusterID != "" {
		s.Witness = w.addr().String()
		w.describeRegistration(s)
		w.describeDisk(s)
		w.describeUDP(s)
	}
	if w.addr().IsValid() {
		s.PreviousWitness = w.previousVoter()
	}
	w.describeSwitch(s)
}

// describeDisk adds the error of the witness's disk to the witness's entry in s, as a node does for itself
// in its findings. The caller must hold w.mu.
func (w *witnessClient) describeDisk(s *nodestatus.Status) {
	for i, m := range s.Members {
		if m.Address == s.Witness && m.UnableCode == nodestatus.CodeDiskFailed && w.info.DiskError != "" {
			s.Members[i].Findings = []nodestatus.ReportedFinding{diagnose.DiskNote(w.info.DiskError)}
		}
	}
}

// describeRegistration adds the result of the last registration to s. The caller must hold w.mu.
func (w *witnessClient) describeRegistration(s *nodestatus.Status) {
	member, isMember := slicesx.Find(s.Members, func(m nodestatus.MemberStatus) bool { return m.Address == s.Witness })
	cannotConnect := slices.ContainsFunc(s.Members, func(m nodestatus.MemberStatus) bool {
		return slices.Contains(m.UnreachableVoters, member.Name)
	})
	w.isTroubled = isMember && !member.Ready || cannotConnect || w.registerErr != nil || w.info.Problem != "" ||
		w.isTooOld()
	hasLink := isUnreachableError(w.registerErr) || w.registerErr == nil && !w.info.Instance.IsZero()
	if hasLink {
		s.Links = append(s.Links, newLinkStatus(w.addr(), w.registerErr))
	}
	hasKnownCause := w.registerErr != nil && !isUnreachableError(w.registerErr) || w.registerErr == nil && w.isTooOld()
	if isMember && !member.Alive && !hasKnownCause {
		return // the status reports every unreachable member
	}
	if p := w.problem(member.Name); p.Code != "" {
		s.AppendProblems(p)
	}
}

// forgetAdvice returns the repair for a witness that knows this cluster under another key.
func (w *witnessClient) forgetAdvice() string {
	return fmt.Sprintf("if all nodes are up and have the same cluster key, run `quorate witness forget %s` "+
		"on the witness host; the witness then rejoins", w.raft.Cluster().Short())
}

// problem returns what the last registration has shown to be wrong, or zero. name is the name of the
// witness if it is a member. The caller must hold w.mu.
func (w *witnessClient) problem(name string) (p nodestatus.Problem) {
	switch {
	case errors.Is(w.registerErr, witness.ErrWrongKey):
		p.Code = nodestatus.CodeWitnessNotRegistered
		p.Message = fmt.Sprintf("the witness at %s does not match the witness token: it has lost its data "+
			"directory, or was replaced", w.addr())
		p.Hint = "if its disk is just unmounted, mount it and restart the witness. Otherwise run " +
			"`quorate witness --token` there, set the result as `witness:` in the configuration file of every " +
			"node, and reload them: docs/witness.md#replace-the-witness"
	case w.registerErr != nil:
		p.Code = nodestatus.CodeWitnessNotRegistered
		p.Message = "the configured witness does not serve this cluster: " + w.registerErr.Error()
		if isUnreachableError(w.registerErr) {
			p.To = name
		}
		if errors.Is(w.registerErr, witness.ErrOtherClusterKey) {
			p.Hint = w.forgetAdvice()
		}
	case w.isTooOld():
		p.Code = nodestatus.CodeWitnessOutdated
		p.Message = fmt.Sprintf("the witness at %s runs version %s, which is too old to take part in a failover "+
			"(cluster format version %d, want %d)", w.addr(), w.info.Version, w.info.Level, fsm.MinLevel)
		p.Hint = fmt.Sprintf("upgrade the witness to version %s, and restart it: docs/upgrade.md", w.version)
	case w.info.Problem != "":
		p.Code = nodestatus.CodeWitnessFailing
		p.Message = fmt.Sprintf("the witness at %s may be unable to vote in the next failover: %s", w.addr(), w.info.Problem)
		p.Hint = diagnose.WitnessDiskAdvice
	case w.info.Instance.IsZero():
		p.Code = nodestatus.CodeWitnessNotRegistered
		p.Message = fmt.Sprintf("the witness at %s has not registered this cluster yet", w.addr())
	}
	return p
}

// measure returns the round-trip time to the witness, or the error in contacting it. It returns nil
// if no witness is configured or the cluster is not formed yet.
func (w *witnessClient) measure(ctx context.Context) *doctor.Witness {
	if !w.addr().IsValid() || w.raft.Cluster().IsZero() {
		return nil
	}
	resp, err := w.query(ctx)
	if err != nil {
		return &doctor.Witness{Problem: err.Error()}
	}
	return &doctor.Witness{RoundTripMS: election.Millis(resp.RTT)}
}

// isUnreachableError reports whether err is a network error or timeout, as opposed to a rejection
// by the witness.
func isUnreachableError(err error) bool {
	return errors.As(err, new(*net.OpError)) || errors.Is(err, context.DeadlineExceeded)
}

// witnessChecksum identifies a witness and its address, so that nodes can compare theirs. It is never zero.
func witnessChecksum(t token.Witness) uint32 {
	return crc32.ChecksumIEEE([]byte(t.Addr.String()+t.ID())) | 1
}

// hasOtherWitness reports whether the node that publishes meta is known to differ from this one in its
// witness, or in having one.
func (w *witnessClient) hasOtherWitness(meta gossip.Meta) bool {
	return meta.Witness != 0 && meta.Witness != witnessChecksum(w.token())
}
