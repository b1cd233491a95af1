package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/preflight"
	"github.com/quorate/quorate/internal/cli/setup"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host/stale"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

// A setUp is one run of `quorate init`.
type setUp struct {
	setup.Answers
	file    string
	join    string
	witness string // with join "yes": this node is a witness; else the line of one that serves many clusters
	invite  bool
	undo    bool
	valid   time.Duration
	noStart bool
}

// isWitness is what --witness is without a line in the same word.
const isWitness = "yes"

// maxValid bounds how long the cluster's key can be fetched by a line that was pasted somewhere.
const maxValid = 24 * time.Hour

func newInitCommand() *cobra.Command {
	s := &setUp{file: defaultConfig}
	c := &cobra.Command{
		Use:   "init",
		Short: "Make this host a node: the first of a cluster, or one that joins",
		Long: "Make this host a node: write its configuration and the cluster's key, and start the daemon.\n\n" +
			"On the first node it asks for what no flag says, if there is a terminal, and prints a line to be pasted on each\n" +
			"other node. That line is a secret: for a quarter of an hour, or until all have joined, whoever has it gets the\n" +
			"cluster's key. --invite prints a new one later, and makes the last one void.\n\n" +
			"No file is ever replaced. After a wrong answer --undo removes what makes this host a node: the daemon ends, and its\n" +
			"votes, the key and the configuration go. It is refused while the node is in a cluster with others.",
		Example: "  quorate init\n" +
			"  quorate init --peers 10.0.0.2,10.0.0.3 --vip 10.0.0.200/24\n" +
			"  quorate init --peers 10.0.0.2 --vip 10.0.0.200/24 --witness 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq\n" +
			"  quorate init --join 10.0.0.1:7952/H5xPpN5l9MTV4yCFGXzFcWlHRqKTrHpV --witness",
		Args: func(cmd *cobra.Command, args []string) error {
			if s.join != "" || s.witness == isWitness { // with spaces in it, a line is several arguments
				return nil
			}
			return noArguments(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := s.check(cmd, args); err != nil {
				return err
			}
			path, err := filepath.Abs(s.file) // the processes that init starts have another directory
			if err != nil {
				return fmt.Errorf("find where %s is: %w", s.file, err)
			}
			s.file = path
			if s.join != "" {
				s.join += strings.Join(args, "")
			} else if s.witness == isWitness {
				s.witness = strings.Join(args, "")
			}
			switch {
			case s.undo:
				return s.takeBack(cmd)
			case s.invite:
				cfg, err := config.Load(s.file)
				if err != nil {
					return err
				}
				return s.tellOthers(cmd, cfg)
			}
			if err := setup.Vacant(s.file, config.DefaultDataDir); err != nil {
				return err
			}
			if s.join != "" {
				return s.accept(cmd)
			}
			return s.first(cmd)
		},
	}
	f := c.Flags()
	f.StringVar(&s.Cluster, "cluster", "", "name of the cluster (default prod)")
	f.StringVar(&s.Node, "node", "", "name of this node (default the host name)")
	f.StringVar(&s.Address, "address", "", "address by which the others reach this node")
	f.StringSliceVar(&s.Peers, "peers", nil, "addresses of the other nodes, or "+setup.Alone)
	f.StringSliceVar(&s.VIPs, "vip", nil, "virtual `[GROUP=]ADDRESS`; those of one group move together (default group "+setup.DefaultGroup+")")
	f.StringVar(&s.Interface, "interface", "", "device of the virtual addresses (default found by their network)")
	f.StringVar(&s.join, "join", "", "join by the `LINE` that the first node has printed; - reads it from the standard input")
	f.StringVar(&s.witness, "witness", "", "the `LINE` that quorate witness has printed: it is the third vote of two nodes.\n"+
		"With --join, and without a line: this node votes and never holds an address")
	f.Lookup("witness").NoOptDefVal = isWitness
	f.BoolVar(&s.invite, "invite", false, "print a new line for others to join")
	f.BoolVar(&s.undo, "undo", false, "make this host no node again: stop the daemon, and remove its votes, the key and the configuration")
	f.Var(durationFlag(&s.valid, 15*time.Minute), "valid", "how long others may join by the line")
	f.BoolVar(&s.noStart, "no-start", false, "write the files and do not start the daemon")
	f.StringVar(&s.file, "config", s.file, "configuration file to write")
	return c
}

// check refuses flags that contradict each other.
func (s *setUp) check(cmd *cobra.Command, args []string) error {
	given := func(names ...string) string {
		name, _ := slicesx.Find(names, cmd.Flags().Changed)
		return humanize.With("--", name)
	}
	first := given("cluster", "address", "peers", "vip", "interface")
	switch {
	case s.undo && (first != "" || given("join", "node", "witness", "no-start", "invite", "valid") != ""):
		return misuse("--undo goes by the configuration that is there: give it at most --config")
	case s.invite && (first != "" || given("join", "node", "witness", "no-start") != ""):
		return misuse("--invite goes by the configuration that is there: give it at most --config and --valid")
	case cmd.Flags().Changed("join") && first != "":
		return misuse("%s is for the first node: with --join it comes from there", first)
	case s.witness == isWitness && s.join == "" && len(args) == 0:
		return misuse("--witness needs the line that `quorate witness` has printed on the witness's host, or --join: the first node is a member")
	case s.witness != "" && s.witness != isWitness && s.join != "":
		return misuse("--witness takes no line with --join: the cluster knows its witness")
	case s.valid < time.Second || s.valid > maxValid:
		return misuse("--valid must be 1s to %s, got %s", maxValid, s.valid)
	}
	return nil
}

// first sets up the first node of a cluster.
func (s *setUp) first(cmd *cobra.Command) error {
	links, err := preflight.Links(fsm.Document{})
	if err != nil {
		return err
	}
	own, err := setup.OwnAddresses(links)
	if err != nil {
		return err
	}
	name, _ := os.Hostname() // without one it is asked for, or refused
	s.Cluster, s.Node, s.Witness = cmp.Or(s.Cluster, "prod"), cmp.Or(s.Node, name), s.witness
	if s.Address == "" && len(s.Peers) > 0 {
		s.Address = setup.Likeliest(own, s.Peers, setup.Towards)
	}
	if len(s.Peers) == 0 || len(s.VIPs) == 0 {
		if !termui.Is(cmd.InOrStdin()) {
			return errors.New("nothing was written: there is no terminal to ask on; give --peers with the addresses of the other nodes, " +
				"or " + setup.Alone + ", and --vip with the virtual address")
		}
		if err := s.Ask(cmd.InOrStdin(), cmd.OutOrStdout(), setup.Here{Links: links, Own: own, Towards: setup.Towards}); err != nil {
			return err
		}
	}
	files, err := setup.First(s.Answers, s.file, links)
	if err != nil {
		return fmt.Errorf("nothing was written:\n%w", err)
	}
	if err := files.Write(s.file); err != nil {
		return err
	}
	if err := s.start(cmd, files); err != nil || len(files.Config.Peers) == 1 {
		return err
	}
	return s.tellOthers(cmd, files.Config)
}

// accept joins by an invitation.
func (s *setUp) accept(cmd *cobra.Command) error {
	line := s.join
	if line == "-" {
		var err error
		if line, err = readInvitation(cmd); err != nil {
			return err
		}
	}
	v, err := setup.ParseInvitation(line)
	if err != nil {
		return err
	}
	me, err := setup.Joining(s.Node, s.witness != "")
	if err != nil {
		return err
	}
	var files setup.Files
	err = setup.Join(cmd.Context(), v, me, func(got setup.Files) error {
		files = got
		return got.Write(s.file)
	})
	if err != nil {
		return err
	}
	return s.start(cmd, files)
}

// start says what the files will do here, and has the daemon do it.
func (s *setUp) start(cmd *cobra.Command, files setup.Files) error {
	out := cmd.OutOrStdout()
	fmt.Fprintf(out, "wrote %s and %s\n", s.file, files.Config.KeyFile)
	r, err := preflight.Check(cmd.Context(), nil, s.file)
	if err != nil {
		return err
	}
	if err := showCheck(cmd, r); err != nil && !r.Starts {
		return fmt.Errorf("%w: correct it, then start the daemon: systemctl enable --now quorate", err)
	}
	if s.noStart {
		return nil
	}
	how, err := setup.Start(cmd.Context(), s.file, files.Config)
	if err != nil {
		return err
	}
	return write(out, "the daemon runs "+how+"\n")
}

// tellOthers prints the line by which the other nodes join.
func (s *setUp) tellOthers(cmd *cobra.Command, cfg *config.Config) error {
	others := askCluster(cmd.Context(), cfg).Missing(cfg)
	switch {
	case len(setup.Others(cfg)) == 0:
		return fmt.Errorf("%s names no other node: add at least two to peers: first", s.file)
	case len(others) == 0:
		return fmt.Errorf("all nodes that %s names have joined and run: add the new one to peers: first", s.file)
	}
	v, err := setup.Invite(s.file, cfg, s.valid)
	if err != nil {
		return err
	}
	where := slicesx.Map(others, func(o netip.AddrPort) string { return o.Addr().String() })
	line := v.String()
	if strings.Contains(line, "[") { // which some shells take for a pattern
		line = "'" + line + "'"
	}
	return printf(cmd, "\nNow run this on %s, until %s. Keep it secret: it gives away the cluster's key.\n\n  quorate init --join %s\n\n",
		strings.Join(where, " and "), v.Until.Format("15:04"), line)
}

func readInvitation(cmd *cobra.Command) (string, error) {
	b, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), 4096))
	if err != nil {
		return "", fmt.Errorf("read the invitation: %w", err)
	}
	return string(b), nil
}

// newServeInvitationCommand is what `quorate init` leaves running while others may join.
func newServeInvitationCommand() *cobra.Command {
	return &cobra.Command{
		Use: setup.ServeCommand + " FILE", Hidden: true, Args: takes(1, "a configuration file"),
		Short:   "Serve an invitation; `quorate init` starts it",
		Example: "  quorate serve-invitation /etc/quorate/quorate.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			line, err := readInvitation(cmd)
			if err != nil {
				return err
			}
			return setup.ServeInvitation(cmd.Context(), args[0], line, askCluster)
		},
	}
}

// askCluster asks the daemon with this configuration for what an invitation depends on. Where none answers, or the cluster is
// not formed yet, the file is all there is.
func askCluster(ctx context.Context, cfg *config.Config) (c setup.Cluster) {
	client := api.NewClient(cfg.Socket, version)
	defer client.Close()
	if st, err := client.Status(ctx); err == nil && st.State != core.NodeRemoved {
		for _, m := range st.Members {
			if at, err := netip.ParseAddrPort(m.Address); err == nil && m.Alive {
				c.Heard = append(c.Heard, at)
			}
		}
	}
	if state, err := client.State(ctx); err == nil {
		c.Document = new(state.Document.Only(""))
	}
	return c
}

// mayLeave refuses while a daemon runs here that is in a cluster with others, also if none of them is heard: its vote may be all
// that is left of that cluster. Whoever stops it first means it.
func mayLeave(ctx context.Context, cfg *config.Config) error {
	client := api.NewClient(cfg.Socket, version)
	defer client.Close()
	st, err := client.Status(ctx)
	switch {
	case errors.Is(err, api.ErrNoDaemon):
		return nil
	case err != nil:
		return fmt.Errorf("what cluster this node is in is not known; stop the daemon first: %w", err)
	case st.State != core.NodeRemoved && slices.ContainsFunc(st.Members, func(m core.MemberStatus) bool { return m.Address != cfg.Address.String() }):
		return fmt.Errorf("%s is in cluster %s with others. To take it out, run `quorate remove %[1]s` on one of them first; "+
			"to give up the whole cluster, stop quorate on all nodes first", cfg.Node, cfg.Cluster)
	}
	return nil
}

// takeBack undoes what `quorate init` has done on this host.
func (s *setUp) takeBack(cmd *cobra.Command) error {
	cfg, err := config.Load(s.file)
	if err == nil {
		err = mayLeave(cmd.Context(), cfg)
	}
	if err != nil {
		return fmt.Errorf("nothing was removed: %w", err)
	}
	if err := setup.Stop(cmd.Context(), s.file, cfg); err != nil {
		return err
	}
	_, err = stale.Remove(cfg, false, warner(cmd))
	if errors.Is(err, raftnode.ErrLocked) {
		return fmt.Errorf("no file was removed: a daemon that `quorate init` has not started runs with %s: stop it, and try again", s.file)
	}
	if err != nil {
		return fmt.Errorf("no file was removed: %w", err)
	}
	removed, err := setup.Remove(s.file, cfg)
	if len(removed) > 0 {
		err = errors.Join(printf(cmd, "removed %s\n", humanize.All(removed)), err)
	}
	return err
}
