package main

import (
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/witness"
	"github.com/quorate/quorate/internal/witness/server"
	"github.com/quorate/quorate/tests/testutil/eventually"
	"github.com/quorate/quorate/tests/testutil/must"
)

// runWitness runs a witness until stop is called.
func runWitness(t *testing.T, dir string, at netip.AddrPort) (w *server.Server, stop func()) {
	t.Helper()
	w = must.Get(server.Open(server.Options{
		Dir:         dir,
		Listen:      at,
		Advertise:   at,
		MaxClusters: 9,
		Version:     version,
		Log:         slog.New(slog.DiscardHandler),
	}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- w.Run(ctx) }()
	return w, func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("Run() of the witness = %v, want nil", err)
		}
	}
}

// TestWitnessClusters checks `witness list` and `witness forget` against a local shared witness.
func TestWitnessClusters(t *testing.T) {
	enterNetns(t)
	dir := t.TempDir()
	at := netip.MustParseAddrPort("10.0.0.1:7960")
	golden(t, "witness-none", dir, "witness", "list", "--dir", dir)
	const damaged = "02000000000000000000000000000000" // a cluster directory without its metadata file
	must.Do(t, os.MkdirAll(filepath.Join(dir, "clusters", damaged), 0o700))
	w, stop := runWitness(t, dir, at)
	defer stop()
	keys := peerlink.Keys{peerlink.NewKey()}
	request := witness.RegisterRequest{Cluster: fsm.ClusterID{1}, Name: "shop", Keys: string(keys.Text())}
	var err error
	eventually.RetryStalled(t, 2*time.Second, func() bool { // the witness waits this long for a client
		_, err = witness.Register(t.Context(), peerlink.HostNetwork(at.Addr()), w.Token(), request)
		return err == nil
	})
	must.Do(t, err)
	// This comes first, because the witness refuses only during its first 10 s.
	if code, _, stderr := quorate(t, "witness", "forget", "--dir", dir, "shop"); code != exitFailed ||
		!strings.Contains(stderr, "has just started and does not know yet") {
		t.Errorf("witness forget right after startup: exit %d, stderr %q; want exit 1 and \"has just started\"",
			code, stderr)
	}
	golden(t, "witness-list", dir, "witness", "list", "--dir", dir)
	golden(t, "witness-list-json", dir, "witness", "list", "--json", "--dir", dir)
	golden(t, "witness-forget-json", dir, "witness", "forget", "--json", "--dir", dir, damaged)
	golden(t, "witness-forget-unknown", dir, "witness", "forget", "--dir", dir, "web")
	if code, stdout := complete(t, "witness", "forget", "--dir", dir, ""); code != exitOK ||
		!strings.HasPrefix(stdout, "01000000\tshop, last seen: not since startup\n:4") {
		t.Errorf("completion of witness forget: exit %d, stdout %q; want exit 0 and only the cluster shop",
			code, stdout)
	}
}
