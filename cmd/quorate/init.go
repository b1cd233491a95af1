package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/setup"
	"github.com/quorate/quorate/internal/cli/timing"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/initsys"
	"github.com/quorate/quorate/internal/keepalived"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/syncx"
)

// initOptions holds the flags and prompted settings of one run of `quorate init`.
type initOptions struct {
	setup.Answers
	file      string
	joinToken string
	witness   string // a witness token; with --join, the value "yes" makes this node a witness
	invite    bool
	undo      bool
	tokenTTL  time.Duration
	noStart   bool
}

// witnessFlagNoValue is the value that --witness gets when no token is attached to it with "=".
const witnessFlagNoValue = "yes"

// maxJoinTokenTTL limits how long a join token, which may leak when it is pasted, can be used to
// fetch the cluster key.
const maxJoinTokenTTL = 24 * time.Hour

func newInitCommand() *cobra.Command {
	o := &initOptions{file: defaultConfig}
	c := &cobra.Command{
		Use:   "init",
		Short: "Create a cluster on this host, or join an existing one",
		Long: `Set up this host as a node: write its configuration file and the cluster key, and start the
daemon.

On the first node, init prompts for any settings that are not given as flags, and prints a
join token. On each other node, run "quorate init --join -" and paste the token at the prompt. Keep
it secret: it gives access to the cluster key for 15 minutes, or until all nodes have joined. A
token that is given as an argument shows in ps and in the log of sudo.

--invite prints a new join token and revokes the previous one. It also creates the cluster key if
the host has neither a key nor data, as after "quorate import". A host that joins with an imported
file must use the name that the import gave it, which the printed command includes.

On a virtual machine, init writes lease: 3s and renew: 250ms, so that a live migration causes no
failover. With --lease it writes only that key. The nodes that join get the same keys.

--witness has two uses. On the first of two hosts, --witness TOKEN adds a shared witness as the
third voter; "quorate witness" prints that token. With --join, --witness takes no token and makes
this host a dedicated witness, which votes but never holds a VIP.

Existing files are never overwritten. To start over, use --undo, which stops the daemon and
removes its data directory, the cluster key and the configuration file. It refuses to run while
the node is in a cluster with other nodes.`,
		Example: "  quorate init\n" +
			"  quorate init --peers 10.0.0.2,10.0.0.3 --vip 10.0.0.200/24\n" +
			"  quorate init --peers 10.0.0.2 --vip 10.0.0.200/24 " +
			"--witness 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq\n" +
			"  quorate init --join - --witness",
		Args: func(cmd *cobra.Command, args []string) error {
			// Allow positional arguments here, because the shell splits a token that contains
			// spaces into several.
			if o.joinToken != "" || o.witness == witnessFlagNoValue {
				return nil
			}
			return noArgs(cmd, args)
		},
		RunE: o.run,
	}
	o.addFlags(c)
	return c
}

// run carries out the mode of `quorate init` that the flags select.
func (o *initOptions) run(cmd *cobra.Command, args []string) error {
	if err := o.validateFlags(cmd, args); err != nil {
		return err
	}
	// The processes that init starts have a different working directory.
	path, err := filepath.Abs(o.file)
	if err != nil {
		return fmt.Errorf("resolve the path %s: %w", o.file, err)
	}
	o.file = path
	if o.joinToken != "" {
		o.joinToken += strings.Join(args, "")
	} else if o.witness == witnessFlagNoValue {
		o.witness = strings.Join(args, "")
	}
	switch {
	case o.undo:
		return o.undoInit(cmd)
	case o.invite:
		files, err := setup.LoadConfig(o.file)
		if err != nil {
			return err
		}
		return o.issueJoinToken(cmd, files)
	}
	if err := setup.CheckUninitialized(o.file, config.DefaultDataDir); err != nil {
		return err
	}
	if o.joinToken != "" {
		return o.joinCluster(cmd)
	}
	return o.initFirstNode(cmd)
}

func (o *initOptions) addFlags(c *cobra.Command) {
	f := c.Flags()
	f.StringVar(&o.Cluster, "cluster", "", "name of the cluster (default prod)")
	f.StringVar(&o.Node, "node", "", "name of this node (default the host name)")
	f.StringVar(&o.Address, "address", "", "node address at which the other nodes reach this node")
	f.StringSliceVar(&o.Peers, "peers", nil, "addresses of the other nodes, or "+setup.NoneAnswer)
	f.StringSliceVar(&o.VIPs, "vip", nil,
		"VIP as `[GROUP=]ADDRESS`; the VIPs of a group move together (default group "+setup.DefaultGroup+")")
	f.StringVar(&o.Interface, "interface", "", "interface for the VIPs (default the interface in their subnet)")
	f.StringVar(&o.SecondNetwork, "second-network", "", "second `NETWORK` between the nodes, such as 10.1.0.0/24; "+
		"the cluster survives the loss of either")
	f.StringVar(&o.Lease, "lease", "", "lease of every node; a longer `DURATION` tolerates longer pauses but fails "+
		"over more slowly (default "+config.FormatDuration(config.DefaultLease)+", or "+
		config.FormatDuration(setup.VMLease)+" on a virtual machine)")
	f.StringVar(&o.joinToken, "join", "", "join a cluster with the join `TOKEN` that the first node printed; - "+
		"prompts for it, or reads it from standard input")
	f.StringVar(&o.witness, "witness", "", "use the shared witness that printed `TOKEN`; with --join and "+
		"no token, make this host a witness")
	makeValueOptional(c, "witness", witnessFlagNoValue)
	f.BoolVar(&o.invite, "invite", false, "print a new join token")
	f.BoolVar(&o.undo, "undo", false, "undo the setup: stop the daemon and remove its data directory, the cluster "+
		"key and the configuration file")
	f.Var(durationFlag(&o.tokenTTL, 15*time.Minute), "valid", "how long the join token is valid")
	f.BoolVar(&o.noStart, "no-start", false, "write the files and do not start the daemon")
	f.StringVar(&o.file, "config", o.file, "configuration file to write")
}

// makeValueOptional gives a flag the value placeholder if it is used without one. The placeholder
// is hidden from the help, where pflag would print it as if it were meant to be typed.
func makeValueOptional(c *cobra.Command, name, placeholder string) {
	flag := c.Flags().Lookup(name)
	flag.NoOptDefVal = placeholder
	printUsage := c.UsageFunc()
	c.SetUsageFunc(func(cmd *cobra.Command) error {
		flag.NoOptDefVal = ""
		defer func() { flag.NoOptDefVal = placeholder }()
		return printUsage(cmd)
	})
}

// validateFlags rejects contradictory flags and an out-of-range --valid.
func (o *initOptions) validateFlags(cmd *cobra.Command, args []string) error {
	firstChanged := func(names ...string) string {
		name, _ := slicesx.Find(names, cmd.Flags().Changed)
		return humanize.Prefixed("--", name)
	}
	firstNodeFlag := firstChanged("cluster", "address", "peers", "vip", "interface", "lease", "second-network")
	switch {
	case o.undo && (firstNodeFlag != "" ||
		firstChanged("join", "node", "witness", "no-start", "invite", "valid") != ""):
		return usageErrorf("--undo can be combined only with --config")
	case o.invite && (firstNodeFlag != "" || firstChanged("join", "node", "witness", "no-start") != ""):
		return usageErrorf("--invite can be combined only with --config and --valid")
	case cmd.Flags().Changed("join") && firstNodeFlag != "":
		return usageErrorf("%s cannot be used with --join: this setting comes from the first node", firstNodeFlag)
	case o.witness == witnessFlagNoValue && o.joinToken == "" && len(args) == 0:
		return usageErrorf("--witness requires the witness token that `quorate witness` printed, or --join; the " +
			"first node cannot be a witness")
	case o.witness != "" && o.witness != witnessFlagNoValue && o.joinToken != "":
		return usageErrorf("--witness does not take a token with --join: the cluster's witness is already configured")
	case o.tokenTTL < time.Second || o.tokenTTL > maxJoinTokenTTL:
		return usageErrorf("--valid must be 1s to %s, got %s", maxJoinTokenTTL, o.tokenTTL)
	}
	return nil
}

// initFirstNode sets up the first node of a new cluster, prompting for missing settings.
func (o *initOptions) initFirstNode(cmd *cobra.Command) error {
	links, err := preflight.Links(fsm.Document{})
	if err != nil {
		return err
	}
	localAddrs, err := setup.LocalAddrs(links)
	if err != nil {
		return err
	}
	name, _ := os.Hostname() // an empty name is prompted for or rejected later
	o.Cluster = cmp.Or(o.Cluster, "prod")
	o.Node = cmp.Or(o.Node, name)
	o.Witness = o.witness
	if o.Address == "" && len(o.Peers) > 0 {
		o.Address = setup.GuessNodeAddress(localAddrs, o.Peers, setup.RouteSource)
	}
	if setup.IsVirtualMachine(os.DirFS("/")) {
		o.ProposeVMLease()
	}
	if len(o.Peers) == 0 || len(o.VIPs) == 0 {
		if !termui.IsTerminal(cmd.InOrStdin()) {
			return errors.New("nothing was written: cannot prompt without a terminal; use --peers with the " +
				"addresses of the other nodes, or " + setup.NoneAnswer + ", and --vip with the virtual IP address")
		}
		network := setup.HostNetwork{Links: links, LocalAddrs: localAddrs, RouteSource: setup.RouteSource}
		if err := o.Prompt(cmd.InOrStdin(), cmd.OutOrStdout(), network); err != nil {
			return err
		}
	}
	files, err := setup.FirstNodeFiles(o.Answers, o.file, links)
	if err != nil {
		return fmt.Errorf("nothing was written:\n%w", err)
	}
	if err := files.Write(o.file); err != nil {
		return err
	}
	if err := o.checkAndStartDaemon(cmd, files); err != nil || len(files.Config.Peers) == 1 {
		return err
	}
	return o.issueJoinToken(cmd, files)
}

// joinCluster sets up this host as a node of an existing cluster, using the join token.
func (o *initOptions) joinCluster(cmd *cobra.Command) error {
	tok, err := joinTokenOf(cmd, o.joinToken)
	if err != nil {
		return err
	}
	req, err := setup.NewJoinRequest(o.Node, o.witness != "")
	if err != nil {
		return err
	}
	var files setup.Files
	err = setup.Join(cmd.Context(), tok, req, func(got setup.Files) error {
		files = got
		return got.Write(o.file)
	})
	if err != nil {
		return err
	}
	return o.checkAndStartDaemon(cmd, files)
}

// checkAndStartDaemon runs the preflight check on the written files and prints its report. It then
// starts the daemon, unless --no-start is given.
func (o *initOptions) checkAndStartDaemon(cmd *cobra.Command, files setup.Files) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "wrote %s and %s\n", o.file, files.Config.KeyFile)
	fmt.Fprint(out, o.LeaseNote(files.Config))
	next := initsys.Daemon.Enable()
	mustWait := files.Imported != nil && sharesVIPsWithKeepalived(files.Config)
	if mustWait {
		next = "continue with " + cutOverGuide
	}
	if err := o.checkFiles(cmd, files, next); err != nil {
		return err
	}
	if o.noStart {
		return nil
	}
	if mustWait {
		return writeOutput(out, "the daemon was not started, because keepalived is running with the same VIPs; "+
			"continue with "+cutOverGuide+"\n")
	}
	how, err := setup.StartDaemon(cmd.Context(), o.file, files.Config)
	if err != nil {
		return err
	}
	return writeOutput(out, "the daemon is running "+how+"\n")
}

// cutOverGuide is where the migration from keepalived continues after a join.
const cutOverGuide = "docs/migrate.md#4-cut-over"

// checkFiles runs the preflight check and prints its report. It fails only if the daemon could not start;
// next then says what to do after the correction.
func (o *initOptions) checkFiles(cmd *cobra.Command, files setup.Files, next string) error {
	r, err := preflight.Check(cmd.Context(), nil, o.file)
	if err != nil {
		return err
	}
	if files.Imported != nil { // the user knows what the groups do
		err = printCheckFindings(cmd, r)
	} else {
		err = printCheckReport(cmd, r, timing.Disks{})
	}
	if err != nil && !r.Starts {
		return fmt.Errorf("%w; correct the file, then %s", err, next)
	}
	return nil
}

// sharesVIPsWithKeepalived reports whether keepalived runs on this host with one of the VIPs. The daemon
// would block that VIP, so keepalived could no longer take over.
func sharesVIPsWithKeepalived(cfg *config.Config) bool {
	isVIP := slicesx.Set(cfg.Document.Addrs())
	return slices.ContainsFunc(keepalived.RunningAddresses(), func(a netip.Addr) bool { return isVIP[a] })
}

// removalDelay is how long a node may take to learn of its removal, which `quorate remove` does not wait for.
const removalDelay = 2 * time.Second

// checkCanLeave returns an error if the local daemon is running and its cluster has other members.
// This applies even if they are all unreachable, because this node's Raft state may be all that is
// left of the cluster. An operator who stops the daemon first is assumed to intend the removal.
func checkCanLeave(ctx context.Context, cfg *config.Config) error {
	client := api.NewClient(cfg.Socket, version)
	defer client.Close()
	isOtherNode := func(m nodestatus.MemberStatus) bool { return m.Address != cfg.Address.String() }
	patience, cancel := context.WithTimeout(ctx, removalDelay)
	defer cancel()
	for range syncx.Ticks(patience, 100*time.Millisecond) {
		switch st, err := client.Status(ctx); {
		case errors.Is(err, api.ErrNoDaemon) && !errors.Is(err, api.ErrWaiting):
			return nil
		case err != nil:
			return fmt.Errorf("cannot determine whether this node is in a cluster; stop the daemon first: %w", err)
		case st.State == nodestatus.NodeRemoved || !slices.ContainsFunc(st.Members, isOtherNode):
			return nil
		}
	}
	return fmt.Errorf("%s is in cluster %s with other nodes. To remove it, first run `quorate remove %[1]s` on "+
		"another node; to delete the whole cluster, first stop quorate on all nodes", cfg.Node, cfg.Cluster)
}

// undoInit reverts `quorate init` on this host: it stops the daemon and removes the node's kernel
// state and files.
func (o *initOptions) undoInit(cmd *cobra.Command) error {
	cfg, err := config.LoadAllowingUnknownAddress(o.file)
	if err == nil {
		err = checkCanLeave(cmd.Context(), cfg)
	}
	if err != nil {
		return fmt.Errorf("nothing was removed: %w", err)
	}
	if err := setup.StopDaemon(cmd.Context(), o.file, cfg); err != nil {
		return err
	}
	_, err = stale.Remove(cfg, false, warningPrinter(cmd))
	if errors.Is(err, raftnode.ErrLocked) {
		return fmt.Errorf("no file was removed: a daemon that `quorate init` did not start is running with %s; "+
			"stop it and retry", o.file)
	}
	if err != nil {
		return fmt.Errorf("no file was removed: %w", err)
	}
	removed, err := setup.RemoveNodeFiles(o.file, cfg)
	if len(removed) > 0 {
		err = errors.Join(printf(cmd, "removed %s\n", humanize.Join(removed)), err)
	}
	return err
}
