package server

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestRecoveryRequest checks when the witness forgets a cluster for `quorate recover`.
func TestRecoveryRequest(t *testing.T) {
	const year = 365 * 24 * time.Hour
	key := peerlink.NewKey()
	keys := string(peerlink.Keys{key}.Text())
	otherKeys := string(peerlink.Keys{peerlink.NewKey()}.Text())
	w, stop := serve(t, t.TempDir(), freePort(t), 99)
	defer stop()
	for i, tt := range []struct {
		name          string
		req           witness.RecoveryRequest
		silence       time.Duration
		confirmed     time.Duration // the longest lease that the witness has confirmed
		wantForgotten bool
		wantErr       string
	}{
		{name: "silent", req: witness.RecoveryRequest{Keys: keys, Forget: true}, silence: time.Hour, wantForgotten: true},
		{name: "previous keys", req: witness.RecoveryRequest{PreviousKeys: keys, Forget: true}, silence: time.Hour,
			wantForgotten: true},
		{name: "query", req: witness.RecoveryRequest{Keys: keys}, silence: time.Hour},
		{name: "long lease", req: witness.RecoveryRequest{Keys: keys, Forget: true, LeaseWait: year}, silence: time.Hour},
		{name: "long lease that the sender has missed", req: witness.RecoveryRequest{Keys: keys, Forget: true},
			silence: time.Hour, confirmed: year},
		{name: "other keys", req: witness.RecoveryRequest{Keys: otherKeys, Forget: true}, silence: time.Hour,
			wantErr: "different key"},
		{name: "no keys", req: witness.RecoveryRequest{Forget: true}, silence: time.Hour, wantErr: "different key"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := &fakeCluster{t, w.Token(), fsm.ClusterID{byte(i + 1)}}
			before, _ := c.register(witness.RegisterRequest{}, key)
			tn := backdateContact(w, c.id, tt.silence)
			must.Do(t, tn.dir.SetMaxLeaseBound(tt.confirmed))
			tt.req.Cluster = c.id

			resp, err := w.handleRecovery(tt.req)

			if (err == nil) != (tt.wantErr == "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
				t.Errorf("handleRecovery() error = %v, want %q", err, tt.wantErr)
			}
			if done := err == nil && tt.req.Forget && resp.Remaining == 0; done != tt.wantForgotten {
				t.Errorf("handleRecovery() = %+v, which reports forgotten = %t, want %t", resp, done, tt.wantForgotten)
			}
			if after, _ := c.register(witness.RegisterRequest{}, key); (after != before) != tt.wantForgotten {
				t.Errorf("the witness's identity went from %s to %s, want changed = %t",
					before.Short(), after.Short(), tt.wantForgotten)
			}
		})
	}
}

// TestRemovedWitnessesNeedTheKey checks that a cluster cannot make the witness forget an unrelated
// one by naming the witness's identity there.
func TestRemovedWitnessesNeedTheKey(t *testing.T) {
	w, stop := serve(t, t.TempDir(), freePort(t), 9)
	defer stop()
	key := peerlink.NewKey()
	old := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	identity, _ := old.register(witness.RegisterRequest{}, key)
	backdateContact(w, old.id, time.Hour)
	naming := witness.RegisterRequest{RemovedWitnesses: []fsm.InstanceID{identity}}

	(&fakeCluster{t, w.Token(), fsm.ClusterID{2}}).register(naming, peerlink.NewKey())
	(&fakeCluster{t, w.Token(), fsm.ClusterID{3}}).register(witness.RegisterRequest{}, key)
	if got, _ := old.register(naming, key); got != identity {
		t.Errorf("identity after unrelated clusters have registered = %s, want still %s", got.Short(), identity.Short())
	}

	(&fakeCluster{t, w.Token(), fsm.ClusterID{4}}).register(naming, key)
	if got, _ := old.register(witness.RegisterRequest{}, key); got == identity {
		t.Errorf("identity after the recovered cluster has registered = %s, want a new one", got.Short())
	}
}

// TestPredecessorIsForgottenOnlyWhenSilent checks that the registration of a recovered cluster is
// subject to the same silence as `quorate recover`, and that the reply has the retry time.
func TestPredecessorIsForgottenOnlyWhenSilent(t *testing.T) {
	w, stop := serve(t, t.TempDir(), freePort(t), 9)
	defer stop()
	key := peerlink.NewKey()
	old := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	identity, _ := old.register(witness.RegisterRequest{}, key)
	must.Do(t, backdateContact(w, old.id, time.Hour).dir.SetMaxLeaseBound(2*time.Hour))

	resp := must.Get(register(t, w.Token(), witness.RegisterRequest{
		Cluster:          fsm.ClusterID{2},
		Name:             "shop",
		Keys:             string(peerlink.Keys{key}.Text()),
		RemovedWitnesses: []fsm.InstanceID{identity},
	}))(t)

	if resp.RetryAfter < 30*time.Minute || resp.RetryAfter > 90*time.Minute {
		t.Errorf("RetryAfter = %v, want about 1h, the rest of the longest lease", resp.RetryAfter)
	}
	if got, _ := old.register(witness.RegisterRequest{}, key); got != identity {
		t.Errorf("identity in a cluster that may hold a lease = %s, want still %s", got.Short(), identity.Short())
	}
}

// TestSupersededClusterReplacesNothing checks that a node that has missed the supersession of its
// recovered cluster cannot make the witness forget the surviving cluster during an outage.
func TestSupersededClusterReplacesNothing(t *testing.T) {
	dir := t.TempDir()
	at := freePort(t)
	w, stop := serve(t, dir, at, 9)
	key := peerlink.NewKey()
	old := &fakeCluster{t, w.Token(), fsm.ClusterID{1}}
	identity, _ := old.register(witness.RegisterRequest{}, key)
	recovered := &fakeCluster{t, w.Token(), fsm.ClusterID{2}}
	recovered.register(witness.RegisterRequest{}, key)
	rejected, _ := recovered.register(witness.RegisterRequest{Superseded: true}, key)
	stop()
	w, stop = serve(t, dir, at, 9)
	defer stop()
	recovered.register(witness.RegisterRequest{RejectedInstance: rejected}, key)
	backdateContact(w, old.id, time.Hour)

	recovered.register(witness.RegisterRequest{RemovedWitnesses: []fsm.InstanceID{identity}}, key)

	if got, _ := old.register(witness.RegisterRequest{}, key); got != identity {
		t.Errorf("identity in the surviving cluster = %s, want still %s", got.Short(), identity.Short())
	}
}

// backdateContact makes a cluster appear to have been silent for the given time, and returns its
// tenant.
func backdateContact(w *Server, id fsm.ClusterID, silence time.Duration) *tenant {
	w.mu.Lock()
	defer w.mu.Unlock()
	tn := w.tenants[id]
	tn.lastContact.Store(&contact{at: time.Now().Add(-silence)})
	return tn
}
