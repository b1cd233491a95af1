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
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/slicesx"
)

const (
	// failureReportTimeout is the time limit for reporting a startup failure to the other nodes.
	failureReportTimeout = 500 * time.Millisecond
	// maxFailureLength is the maximum number of bytes of a failure message that a node stores.
	maxFailureLength = 1000
	// startFailureTTL is how long a reported failure is shown without further evidence.
	startFailureTTL = 15 * time.Second
)

// A startFailure is a node's report of why its daemon cannot run.
type startFailure struct {
	reason string
	at     time.Time
}

// currentStartFailure returns the failure that an unreachable member has reported, or "" if there
// is none or it is outdated. A supervisor may wait for minutes before the next attempt, so a report
// stays valid for as long as the member's host replies that nothing listens on the port.
func (m *Member) currentStartFailure(member nodestatus.MemberStatus, links []nodestatus.LinkStatus) string {
	stored, ok := m.startFailures.Load(member.Name)
	if !ok {
		return ""
	}
	failure := stored.(startFailure)
	link, _ := slicesx.Find(links, func(l nodestatus.LinkStatus) bool { return l.Address == member.Address })
	if time.Since(failure.at) < startFailureTTL || link.State == nodestatus.LinkClosed {
		return failure.reason
	}
	m.startFailures.CompareAndDelete(member.Name, stored)
	return ""
}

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
	reason := f.Error[:min(len(f.Error), maxFailureLength)]
	h.startFailures.Store(f.Node, startFailure{reason: reason, at: time.Now()})
	return nil
}
