package server

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
)

// `quorate recover` replaces a cluster by one with a new ID. The witness and one host of the old
// cluster would still be a majority of it, so the witness forgets the old cluster. A host that
// returns can register that cluster again, but the witness then has a new identity, which gets no
// vote without a majority of the old voters.

// A contact is the latest lease renewal or Raft request from a cluster.
type contact struct {
	from fsm.InstanceID // zero if nothing has arrived yet
	at   time.Time      // the arrival, or else the start of the tenant
}

// recordContact must be called before the message from the node is processed.
func (t *tenant) recordContact(from fsm.InstanceID) {
	t.lastContact.Store(&contact{from, time.Now()})
}

// handleRecovery reports how long a cluster has been silent. It forgets the cluster if req asks for
// that and the silence is long enough.
func (s *Server) handleRecovery(req witness.RecoveryRequest) (witness.RecoveryResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tenants[req.Cluster]
	if t == nil {
		return witness.RecoveryResponse{}, nil
	}
	keys, _ := peerlink.ParseKeys([]byte(req.Keys)) // the field can be empty
	if err := t.authenticate(keys, req.PreviousKeys); err != nil {
		return witness.RecoveryResponse{}, fmt.Errorf("%w; check key_file, or run `quorate witness forget %s` on the "+
			"witness host", err, req.Cluster.Short())
	}
	return s.forgetIfSilent(t, req.LeaseWait, req.Forget)
}

// forgetIfSilent reports how long the cluster of t has been silent. If forget is set and the
// silence is long enough, it forgets the cluster. The caller must hold s.mu.
func (s *Server) forgetIfSilent(t *tenant, leaseWait time.Duration, forget bool) (witness.RecoveryResponse, error) {
	required := t.requiredSilence(leaseWait)

	// Check and stop under one lock, so that no lease is confirmed in between.
	t.coreMu.Lock()
	last := t.lastContact.Load()
	silence := time.Since(last.at)
	forget = forget && silence >= required
	if forget {
		t.cancel(errStopped)
	}
	t.coreMu.Unlock()

	resp := witness.RecoveryResponse{LastSender: last.from, Silence: silence, Remaining: max(0, required-silence)}
	if !forget {
		return resp, nil
	}
	return resp, s.forgetRecovered(t)
}

// requiredSilence returns how long a cluster must be silent before it may be recovered. By then a
// running node would have made contact, and every lease that the witness confirmed has expired.
// leaseWait alone is not enough, because the recovering node may have missed an increase of the
// lease.
//
//quorate:rule recover-only-silent-cluster
func (t *tenant) requiredSilence(leaseWait time.Duration) time.Duration {
	bound := t.state.Load().Document.MaxHold
	if t.dir != nil {
		bound = max(bound, t.dir.MaxLeaseBound())
	}
	return max(silenceTimeout, leaseWait, election.AddDriftMargin(bound))
}

// forgetPredecessors forgets the silent clusters from which the registering one was recovered while
// the witness was unreachable. Only a recovery lets a cluster list, among its removed nodes, the
// identity that the witness has in another cluster with the same key.
//
// If such a cluster remains, retryAfter is the earliest time at which it can be forgotten. The
// witness does not do that by itself, because the registering cluster may be superseded by then.
// The caller must hold s.mu.
func (s *Server) forgetPredecessors(
	req witness.RegisterRequest, keys peerlink.Keys,
) (retryAfter time.Duration, _ error) {
	if s.wasSuperseded(req) {
		return 0, nil
	}
	for id, t := range s.tenants {
		if id == req.Cluster || t.dir == nil || !slices.Contains(req.RemovedWitnesses, t.dir.Instance()) {
			continue
		}
		if t.authenticate(keys, req.PreviousKeys) != nil {
			continue
		}
		resp, err := s.forgetIfSilent(t, 0, true)
		if err != nil {
			return 0, err
		}
		if resp.Remaining > 0 && (retryAfter == 0 || resp.Remaining < retryAfter) {
			retryAfter = resp.Remaining
		}
	}
	return retryAfter, nil
}

// wasSuperseded reports whether any node of the registering cluster has said that the cluster is
// superseded. Its predecessor may then be the one that serves, and must outlast any outage. A node
// that was off at the time does not know this. The caller must hold s.mu.
func (s *Server) wasSuperseded(req witness.RegisterRequest) bool {
	t := s.tenants[req.Cluster]
	return req.Superseded || t != nil && t.meta.Superseded
}

// forgetRecovered deletes the witness's identity and votes in a cluster that a recovery replaces.
// The caller must hold s.mu.
//
//quorate:rule witness-forgets-recovered-cluster
func (s *Server) forgetRecovered(t *tenant) error {
	if err := s.deleteTenant(t.meta.Cluster); err != nil {
		return fmt.Errorf("forget the old cluster %s: %w", t.meta.Cluster.Short(), err)
	}
	t.log.Info("forgot cluster, because quorate recover replaces it")
	return nil
}
