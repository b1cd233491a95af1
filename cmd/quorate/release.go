package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

// releaseTimeout is how long the daemon has to release its VIPs after it accepts the request.
const releaseTimeout = 5 * time.Second

// A releaseReport is the JSON output of `quorate release`.
type releaseReport struct {
	Groups []string `json:"groups"` // the groups that the daemon released
	Dead   bool     `json:"dead"`   // whether the daemon is not running
	// The stale state of a dead daemon that was removed from this host.
	Removed []string `json:"removed"`
}

func newReleaseCommand() *cobra.Command {
	unguard := false
	c := &cobra.Command{
		Use:   "release",
		Short: "Release all VIPs on this host",
		Long: `Release all VIPs on this host. If the daemon is running, it hands them over to other nodes. If
it is not, the command removes the addresses and the fence (packet filter) that it left in the
kernel. If there is nothing to release, the command prints nothing and succeeds. It finds the
daemon through --config, by default /etc/quorate/quorate.yaml.

A running node becomes eligible again after 10 seconds, so the VIPs can come back. To keep them
away during maintenance, use "quorate drain" instead.

systemd runs this command after a stop, but not after a crash, because the restarted daemon then
resumes its groups. A daemon that waits for its address has nothing to release.

A VIP that was added to this host outside quorate is never removed. The fence keeps blocking it,
so that two hosts cannot use it, and the command fails with instructions.`,
		Example: "  quorate release\n  quorate release --config /etc/quorate/quorate.yaml",
		Args:    noArgs,
		// Use the default configuration file if neither --socket nor --config is given. The file is
		// needed to clean up after a dead daemon.
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("socket") || cmd.Flags().Changed("config") {
				return nil
			}
			return cmd.Flags().Set("config", defaultConfig)
		},
	}
	c.Flags().BoolVar(&unguard, "unguard", false, "with the daemon stopped, also unblock VIPs that were added "+
		"outside quorate; safe only if no node of the cluster is running")
	bindDaemonCommand(c, daemonCommand[releaseReport]{
		request: func(ctx context.Context, client *api.Client, _ []string) (releaseReport, error) {
			r, err := requestRelease(ctx, client)
			if errors.Is(err, api.ErrWaiting) { // such a daemon holds no VIP, and still needs its fence
				r, err = releaseReport{Groups: []string{}, Removed: []string{}}, nil
			}
			if err == nil && unguard {
				err = errors.New("--unguard cannot be used while the daemon is running: " +
					initsys.Daemon.Disable() + " first")
			}
			return r, err
		},
		offline: func(_ context.Context, t *daemonTarget, cause error) (releaseReport, error) {
			return releaseOffline(t, cause, unguard, warningPrinter(c))
		},
		render: func(p *termui.Page, r releaseReport) { // prints nothing if there was nothing to do
			switch {
			case len(r.Groups) > 0:
				p.Printf("released %s\n", humanize.Join(r.Groups))
			case len(r.Removed) > 0:
				p.Printf("the daemon is not running; removed its stale state: %s\n", humanize.Join(r.Removed))
			}
		},
	})
	runRequest := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		file := cmd.Flag("config").Value.String()
		cfg, err := config.LoadAllowingUnknownAddress(file)
		blocklist, _ := guard.NewStore(file, cfg).Read()
		hasBlocklist := file != "" && !blocklist.IsEmpty()
		if hasBlocklist && (err != nil || !mayExist(cfg.DataDir)) {
			return releaseBlocklist(cmd, blocklist, unguard)
		}
		return runRequest(cmd, args)
	}
	return c
}

func mayExist(dir string) bool {
	_, err := os.Stat(dir)
	return !errors.Is(err, fs.ErrNotExist)
}

// releaseBlocklist removes the fence on a host whose configuration file is invalid or whose
// data_dir is gone. On such a host the fence still enforces the saved blocklist, and the operator
// needs a way to remove it.
func releaseBlocklist(cmd *cobra.Command, blocklist guard.Blocklist, unguard bool) error {
	g := fsm.Group{Name: "guarded"}
	for _, a := range slices.Concat(blocklist.Addresses, blocklist.SpeaksFor) {
		g.Addresses = append(g.Addresses, netip.PrefixFrom(a, a.BitLen()))
	}
	cfg := &config.Config{
		Cluster:  blocklist.Cluster,
		Election: config.ElectRaft,
		Fence:    config.BPF,
		Document: fsm.Document{Groups: []fsm.Group{g}},
	}
	removed, err := stale.RemoveWithoutDataDir(cfg, unguard, warningPrinter(cmd))
	for _, item := range removed {
		_ = printf(cmd, "removed %s\n", item)
	}
	return err
}

// releaseOffline removes stale state without the daemon's help. It acts only if the lock on
// data_dir shows that the daemon is dead. requestErr is the error from the attempt to reach the
// daemon.
func releaseOffline(t *daemonTarget, requestErr error, unguard bool, warn func(error)) (releaseReport, error) {
	if t.configFile == "" {
		return releaseReport{}, fmt.Errorf("%w; use --config instead of --socket to clean up without the daemon",
			requestErr)
	}
	cfg, err := t.loadConfig()
	if err != nil {
		return releaseReport{}, err
	}
	removed, err := stale.Remove(cfg, unguard, warn)
	if errors.Is(err, raftnode.ErrLocked) {
		err = fmt.Errorf("the daemon has locked data_dir (%s) but does not respond; the kernel blocks its VIPs when "+
			"the lease expires. Kill the daemon and retry", cfg.DataDir)
	}
	return releaseReport{Groups: []string{}, Dead: true, Removed: append([]string{}, removed...)}, err
}

// requestRelease asks the daemon to release all of its VIPs, and waits until it holds none.
func requestRelease(ctx context.Context, client *api.Client) (releaseReport, error) {
	r, err := client.Release(ctx)
	if err != nil {
		return releaseReport{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, releaseTimeout, errTimeout)
	defer cancel()
	var held []string
	err = pollStatus(ctx, client, func(s nodestatus.Status) (bool, error) {
		held = held[:0]
		for _, v := range s.VIPs {
			if v.Held {
				held = append(held, v.Name)
			}
		}
		return len(held) == 0, nil
	})
	if errors.Is(err, errTimeout) {
		err = fmt.Errorf("the daemon still holds %s after %s; see quorate status and its log", humanize.Join(held),
			releaseTimeout)
	}
	return releaseReport{Groups: append([]string{}, r.Groups...), Removed: []string{}}, err
}
