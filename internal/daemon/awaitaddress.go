package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/util/syncx"
)

// A host can boot before its DHCP server answers. A member then waits for its address, because a unit that
// fails again and again fills the log, and suggests that the file is wrong.

const (
	addressPollInterval = time.Second
	// startExtension postpones systemd's watchdog while the file is loaded, and until the event loop runs. It
	// equals the default of TimeoutStartSec, which covers that time in an ordinary start.
	startExtension = 90 * time.Second
)

// An AddressWait holds the data directory of a member whose address is absent.
type AddressWait struct {
	cfg      *config.Config
	dir      *raftnode.DataDir
	blockErr atomic.Pointer[error] // why the VIPs are not blocked
}

// NewAddressWait returns an AddressWait if loadErr says only that the host lacks the node address, and cfg
// allows the address by which the cluster knows this node. Otherwise the file is probably wrong, and it
// returns loadErr, or raftnode.ErrLocked if another daemon is already running or waiting.
func NewAddressWait(cfg *config.Config, loadErr error) (*AddressWait, error) {
	if !config.LacksOnlyNodeAddress(cfg, loadErr) || !raftnode.WasClusterMember(cfg.DataDir) {
		return nil, loadErr
	}
	dir, err := raftnode.OpenDataDir(cfg.DataDir)
	if errors.Is(err, raftnode.ErrLocked) {
		return nil, err
	}
	if err != nil {
		return nil, loadErr
	}
	stored, err := raftnode.ReadRecoveryInfo(dir, slog.New(slog.DiscardHandler))
	own := *cfg
	if err == nil {
		own.Address = stored.State.Nodes[dir.Instance()].Address
	}
	if err != nil || !cfg.AllowsAddress(own.Address) {
		dir.Close()
		return nil, loadErr
	}
	return &AddressWait{cfg: &own, dir: dir}, nil
}

// Run blocks the VIPs, and answers systemd and the command line, until load has another result: the address has
// appeared, or the file has changed. It returns that result, or ctx.Err() once ctx is done.
func (w *AddressWait) Run(
	ctx context.Context, load func() (*config.Config, error), version string, log *slog.Logger,
) (*config.Config, error) {
	defer w.dir.Close()
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	log.Warn("waiting for this node's address to appear on an interface", "address", w.cfg.Address.Addr())
	w.removeStaleVIPs(log)
	wg.Go(func() {
		if err := w.blockVIPs(ctx); err != nil {
			log.Error("failed to block the VIPs while waiting", "error", err)
			w.blockErr.Store(&err)
		}
	})
	wg.Go(func() {
		if err := api.ServeWaiting(ctx, w.cfg.Socket, w.describe, api.Options{Version: version, Log: log}); err != nil {
			log.Warn("`quorate status` cannot show the wait", "error", err)
		}
	})
	notify("READY=1")
	feedWatchdog := newWatchdogFunc(log)
	var last string
	for syncx.Sleep(ctx, addressPollInterval) {
		feedWatchdog()
		// Loading the largest configuration takes seconds, so do it only after a change.
		addrs, _ := config.HostAddresses() // load reports the error
		current := fmt.Sprint(stampFiles(w.cfg)[0], addrs)
		if current == last {
			continue
		}
		last = current
		extendTimeout(startExtension)
		if cfg, err := load(); !config.LacksOnlyNodeAddress(cfg, err) || !cfg.AllowsAddress(w.cfg.Address) {
			return cfg, err
		}
	}
	return nil, ctx.Err()
}

// describe returns the message that commands show during the wait.
func (w *AddressWait) describe() string {
	text := fmt.Sprintf("the daemon is waiting for its address %s, which no interface of this host has", w.cfg.Address.Addr())
	if err := w.blockErr.Load(); err != nil {
		text += fmt.Sprintf("; it failed to block the VIPs meanwhile: %v", *err)
	}
	return text
}

// removeStaleVIPs removes the VIPs that a killed daemon has left. `quorate release` cannot do so during the
// wait, because data_dir is locked.
func (w *AddressWait) removeStaleVIPs(log *slog.Logger) {
	removed, err := stale.RemoveVIPs(w.cfg)
	if err != nil {
		log.Error("failed to remove stale addresses from previous run", "error", err)
	} else if len(removed) > 0 {
		log.Warn("removed stale addresses from previous run", "addresses", removed)
	}
}

func (w *AddressWait) blockVIPs(ctx context.Context) error {
	blocklist, err := guard.Load(w.cfg.Path(), w.cfg)
	if err != nil {
		return err
	}
	return guard.EnforceUntilDaemonStarts(ctx, blocklist, func() {})
}
