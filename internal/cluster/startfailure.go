package cluster

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/election/peerlink"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
)

const (
	// failureReportTimeout is the time limit for reporting a startup failure to the other nodes.
	failureReportTimeout = 500 * time.Millisecond
	// maxFailureLength is the maximum number of bytes of a failure message that a node stores.
	maxFailureLength = 1000
)

// ReportStartFailure sends the other nodes the reason why the daemon for cfg cannot run, so that
// their status can show more than an unreachable node. It is best effort: the key and certificates
// must be readable, and the other nodes reachable.
func ReportStartFailure(ctx context.Context, cfg *config.Config, cause error) {
	// Use a random ID, because the real one is in data_dir, which may be broken.
	var caller fsm.InstanceID
	rand.Read(caller[:])
	secrets, err := OpenSecrets(cfg, caller)
	if err != nil {
		return
	}
	known, _ := addressBookFor(cfg.KeyFile).lookup(cfg.Cluster, secrets.keys.Fingerprints())
	c := peerlink.NewClient(peerlink.Config{
		Address:     cfg.Address,
		Credentials: secrets.creds,
		Log:         slog.New(slog.DiscardHandler),
		Identity:    func() peerlink.Identity { return peerlink.Identity{Cluster: cfg.Cluster, Instance: caller} },
	})
	ctx, cancel := context.WithTimeout(ctx, failureReportTimeout)
	defer cancel()
	forEachPeer(slices.Concat(cfg.Peers, known), cfg.Address, func(a netip.AddrPort) {
		_ = c.ReportFailure(ctx, peerlink.Peer{Address: a},
			peerlink.DaemonFailure{Node: cfg.Node, Error: cause.Error()})
	})
}

// Failed records a node's startup failure, reported by a process that has the cluster key.
func (h peerHandlers) Failed(_ context.Context, f peerlink.DaemonFailure) error {
	if _, known := h.raft.State().NodeByName(f.Node); !known {
		return fsm.ErrUnknown
	}
	h.startFailures.Store(f.Node, f.Error[:min(len(f.Error), maxFailureLength)])
	return nil
}
