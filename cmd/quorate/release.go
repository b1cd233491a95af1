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
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/guard"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/termui"
)

// releaseTime is how long a daemon that took the request has to let go.
const releaseTime = 5 * time.Second

// A releasedReport is the JSON of `quorate release`.
type releasedReport struct {
	Groups  []string `json:"groups"`  // the groups that the daemon has let go
	Dead    bool     `json:"dead"`    // there is no daemon
	Removed []string `json:"removed"` // what a dead daemon had left on this host
}

func newReleaseCommand() *cobra.Command {
	unguard := false
	c := &cobra.Command{
		Use:   "release",
		Short: "Let go of every VIP that this host holds",
		Long: "Let go of every VIP that this host holds. A daemon that runs is asked to, and another node takes them over.\n" +
			"When the daemon is dead, what it left on this host is removed: its addresses, and the fence in the kernel.\n" +
			"With nothing to do it says nothing and succeeds. The daemon is found by --config, by default\n" +
			"/etc/quorate/quorate.yaml. systemd calls this after a stop, and not after a crash: the daemon that it starts then\n" +
			"takes over what it held.\n\n" +
			"An address of the cluster that somebody else has put on this host is never removed. The fence stays for it, so that\n" +
			"no second host answers, and the command fails and says what to do.",
		Example: "  quorate release\n  quorate release --config /etc/quorate/quorate.yaml",
		Args:    noArguments,
		PreRunE: func(cmd *cobra.Command, _ []string) error { // the file is needed if the daemon is dead
			if cmd.Flags().Changed("socket") || cmd.Flags().Changed("config") {
				return nil
			}
			return cmd.Flags().Set("config", defaultConfig)
		},
	}
	c.Flags().BoolVar(&unguard, "unguard", false, "with a dead daemon: let this host answer also for addresses of the cluster that somebody else has put "+
		"here. Only if no node of the cluster runs")
	asking(c, question[releasedReport]{
		ask: func(ctx context.Context, client *api.Client, _ []string) (releasedReport, error) {
			r, err := askRelease(ctx, client)
			if err == nil && unguard {
				err = errors.New("the daemon runs, and guards the cluster's addresses: stop it first (systemctl disable --now quorate)")
			}
			return r, err
		},
		alone: func(_ context.Context, t *target, why error) (releasedReport, error) {
			return releaseAlone(t, why, unguard, warner(c))
		},
		text: func(p *termui.Page, r releasedReport) { // with nothing to do it is empty
			switch {
			case len(r.Groups) > 0:
				fmt.Fprintf(p, "released %s\n", humanize.All(r.Groups))
			case len(r.Removed) > 0:
				fmt.Fprintf(p, "the daemon is dead; removed what it left: %s\n", humanize.All(r.Removed))
			}
		},
	})
	ask := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		file := cmd.Flag("config").Value.String()
		cfg, err := config.Load(file)
		if l, _ := guard.MemoryOf(file, cfg).Read(); file != "" && !l.Empty() && (err != nil || !exists(cfg.DataDir)) {
			return releaseGuard(cmd, l, unguard)
		}
		return ask(cmd, args)
	}
	return c
}

func exists(dir string) bool {
	_, err := os.Stat(dir)
	return !errors.Is(err, fs.ErrNotExist)
}

// releaseGuard is for a host whose file has an error or whose data_dir is gone. Its fence guards all the same, by the list
// that was written down, and somebody has to be able to end that.
func releaseGuard(cmd *cobra.Command, l guard.List, unguard bool) error {
	g := fsm.Group{Name: "guarded"}
	for _, a := range slices.Concat(l.Addresses, l.SpeaksFor) {
		g.Addresses = append(g.Addresses, netip.PrefixFrom(a, a.BitLen()))
	}
	cfg := &config.Config{Cluster: l.Cluster, Election: config.ElectRaft, Fence: config.BPF, Document: fsm.Document{Groups: []fsm.Group{g}}}
	gone, err := stale.RemoveGuard(cfg, unguard, warner(cmd))
	for _, what := range gone {
		_ = printf(cmd, "removed %s\n", what)
	}
	return err
}

// releaseAlone acts only when the lock on data_dir says that the daemon is dead.
func releaseAlone(t *target, asked error, unguard bool, warn func(error)) (releasedReport, error) {
	if t.config == "" {
		return releasedReport{}, fmt.Errorf("%w; with --config instead of --socket this command finds the daemon's "+
			"data_dir, and acts by itself if the daemon is dead", asked)
	}
	cfg, err := t.load()
	if err != nil {
		return releasedReport{}, err
	}
	gone, err := stale.Remove(cfg, unguard, warn)
	if errors.Is(err, raftnode.ErrLocked) {
		err = fmt.Errorf("the daemon holds data_dir (%s) but does not answer; the kernel shuts its VIPs when the "+
			"lease ends; kill it, then run this again", cfg.DataDir)
	}
	return releasedReport{Groups: []string{}, Dead: true, Removed: append([]string{}, gone...)}, err
}

// askRelease asks the daemon to let go and waits until it has.
func askRelease(ctx context.Context, client *api.Client) (releasedReport, error) {
	r, err := client.Release(ctx)
	if err != nil {
		return releasedReport{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, releaseTime, errTimeout)
	defer cancel()
	var held []string
	err = poll(ctx, client, func(s core.Status) (bool, error) {
		held = held[:0]
		for _, v := range s.VIPs {
			if v.Held {
				held = append(held, v.Name)
			}
		}
		return len(held) == 0, nil
	})
	if errors.Is(err, errTimeout) {
		err = fmt.Errorf("the daemon still holds %s after %s; see quorate status and its log", humanize.All(held),
			releaseTime)
	}
	return releasedReport{Groups: append([]string{}, r.Groups...), Removed: []string{}}, err
}
