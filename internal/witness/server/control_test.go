package server

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// TestForget deletes clusters through the control socket, and checks that only the requested
// cluster is deleted, and only if it is inactive.
func TestForget(t *testing.T) {
	dir := t.TempDir()
	forget := func(nameOrID, wantErr string) {
		t.Helper()
		if _, err := Forget(t.Context(), dir, nameOrID, false); (err == nil) != (wantErr == "") ||
			err != nil && !strings.Contains(err.Error(), wantErr) {
			t.Errorf("Forget(%s) error = %v, want one containing %q (empty means success)", nameOrID, err, wantErr)
		}
	}
	forget("shop", "no witness is running with --dir "+dir)
	w, stop := serve(t, dir, freePort(t), 9)
	ids := []fsm.ClusterID{{1}, {2}, {3}}
	keys := peerlink.NewKey()
	registerCluster := func(id fsm.ClusterID) fsm.InstanceID {
		t.Helper()
		instance, problem := (&fakeCluster{t, w.Token(), id}).register(witness.RegisterRequest{}, keys)
		if problem != "" {
			t.Fatalf("registering cluster %s failed: %s", id.Short(), problem)
		}
		return instance
	}
	first := registerCluster(ids[0])
	var err error
	const tooEarly = "has just started and does not know yet whether cluster shop (01000000) is still active: retry in 10 s"
	eventually.RetryStalled(t, time.Second, func() bool { // the message counts down in seconds
		w.mu.Lock()
		w.started = time.Now()
		w.mu.Unlock()
		_, err = Forget(t.Context(), dir, "shop", false)
		return err == nil || strings.Contains(err.Error(), tooEarly)
	})
	if err == nil || !strings.Contains(err.Error(), tooEarly) {
		t.Errorf("Forget(shop) right after startup: error = %v, want one containing %q", err, tooEarly)
	}
	for _, id := range ids[1:] {
		registerCluster(id)
	}
	w.mu.Lock()
	w.started = w.started.Add(-silenceTimeout)
	active := w.tenants[ids[2]]
	w.mu.Unlock()

	forget("shop", "3 clusters are named shop: specify one by its id: ")
	forget("web", "no cluster with that name or id")
	forget(fsm.ClusterID{9}.String(), "no cluster with that name or id")
	active.lastSeen.Store(new(time.Now()))
	forget(ids[2].Short(), " s ago) and would register again within a minute: first stop quorate")
	forget(ids[0].Short(), "")
	forget(ids[0].Short(), "no cluster with that name or id")
	if _, err := os.Stat(w.clusterDir(ids[0])); !os.IsNotExist(err) {
		t.Errorf("after Forget, Stat(cluster directory) = %v, want it not to exist", err)
	}
	if second := registerCluster(ids[0]); second == first {
		t.Errorf("after Forget and a new registration, the witness's instance is still %s, want a new one",
			second.Short())
	}
	active.lastSeen.Store(new(time.Now()))
	all, err := ListClusters(t.Context(), dir)
	if err != nil || len(all) != 3 || all[2].ID != ids[2] || all[2].Silent ||
		time.Since(all[2].LastSeen) > time.Minute {
		t.Errorf("ListClusters() = %+v, %v; want 3 clusters, the last being the recently active %s",
			all, err, ids[2].Short())
	}

	stop()
	forget(ids[1].String(), "no witness is running")
	must.Do(t, os.Remove(w.clusterDir(ids[1])+"/"+fileTenantMeta))
	w, stop = serve(t, dir, freePort(t), 9)
	defer stop()
	registerCluster(ids[0])
	forget(ids[1].String(), "") // not served, because its files are damaged
	if _, err := os.Stat(w.clusterDir(ids[1])); !os.IsNotExist(err) {
		t.Errorf("after Forget of a damaged cluster, Stat(its directory) = %v, want it not to exist", err)
	}
}
