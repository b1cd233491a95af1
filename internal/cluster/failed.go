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
	// failedTime bounds for how long a daemon that cannot start tells the others why.
	failureReportTimeout = 500 * time.Millisecond
	// longestFailure is how many bytes of the reason the others keep.
	maxFailureLength = 1000
)

// TellFailed tells the other nodes of the cluster why the daemon of this configuration does not run. That works only if its key
// and certificates can be read, and the others are reached. Their status then shows the reason, and not only that the node is not
// heard.
func ReportStartFailure(ctx context.Context, cfg *config.Config, cause error) {
	var caller fsm.InstanceID // the instance stays unknown, because data_dir may be what is broken
	rand.Read(caller[:])
	secrets, err := OpenSecrets(cfg, caller)
	if err != nil {
		return
	}
	known, _ := addressBookFor(cfg.KeyFile).lookup(cfg.Cluster, secrets.keys.Fingerprints())
	c := peerlink.NewCaller(peerlink.Config{
		Address: cfg.Address, Credentials: secrets.creds, Log: slog.New(slog.DiscardHandler),
		Identity: func() peerlink.Identity { return peerlink.Identity{Cluster: cfg.Cluster, Instance: caller} },
	})
	ctx, cancel := context.WithTimeout(ctx, failureReportTimeout)
	defer cancel()
	forEachPeer(slices.Concat(cfg.Peers, known), cfg.Address, func(a netip.AddrPort) {
		_ = c.Failed(ctx, peerlink.Peer{Address: a}, peerlink.Failure{Node: cfg.Node, Error: cause.Error()})
	})
}

// Failed takes the reason from a process that has the cluster's key.
func (h peerHandlers) Failed(_ context.Context, f peerlink.Failure) error {
	if _, known := h.raft.State().NodeByName(f.Node); !known {
		return fsm.ErrUnknown
	}
	h.startFailures.Store(f.Node, f.Error[:min(len(f.Error), maxFailureLength)])
	return nil
}
