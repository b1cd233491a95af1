package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/values"
	"github.com/quorate/quorate/internal/keepalived"
	"github.com/quorate/quorate/internal/preflight"
	"github.com/quorate/quorate/internal/termui"
)

type importFlags struct {
	election, cluster, node string
	witness                 string
	configID, peers         []string
	strict, lenient         bool
	priority                int
}

func newImportCommand() *cobra.Command {
	var f importFlags
	c := &cobra.Command{
		Use:   "import [NAME=]FILE...",
		Short: "Convert the keepalived.conf files of all nodes to one configuration file",
		Long: `Convert the keepalived.conf files of all nodes to one quorate configuration file, and write it
to standard output. A report on standard error lists the settings that are lost, behave
differently or need your decision.

Each node is named by NAME, or else by the file's directory or its router_id. The command only
reads the files; it does not contact keepalived.`,
		Example: "  quorate import n1/keepalived.conf n2/keepalived.conf --peers n1=10.0.0.1,n2=10.0.0.2 " +
			"--witness 198.51.100.7:7950/copdsqhgjnkjc4rardm2bv2bmiaqeayeaudaocajbifqy6jodxyq > quorate.yaml\n" +
			"  quorate import n1/keepalived.conf n2/keepalived.conf --peers n1=10.0.0.1,n2=10.0.0.2,10.0.0.3 > quorate.yaml\n" +
			"  quorate import --election vrrp n1=/etc/keepalived/keepalived.conf > quorate.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			return importFiles(f, args, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	flags := c.Flags()
	flags.StringVar(&f.election, "election", "raft", "election mode: raft (a cluster) or vrrp (plain VRRP routers)")
	flags.StringVar(&f.cluster, "cluster", "prod", "name of the cluster")
	flags.StringVar(&f.node, "node", "", "node to generate node: and address: for; can be a witness listed only in "+
		"--peers (default: the node of the first file)")
	flags.IntVar(&f.priority, "vrrp-priority", config.DefaultPriority, "priority advertised to external VRRP "+
		"routers; keep it below theirs while they should hold the VIPs")
	flags.StringSliceVar(&f.peers, "peers", nil, "node addresses as [NAME=]ADDRESS[:PORT], in the order of the "+
		"files (default: from unicast_peer)")
	flags.StringVar(&f.witness, "witness", "",
		"witness `TOKEN` printed by quorate witness; gives two nodes a third vote")
	flags.StringSliceVar(&f.configID, "config-id", nil, "keepalived's config ID (-i) for lines that start with @: "+
		"ID for all nodes, or NAME=ID (default: the node's name)")
	flags.BoolVar(&f.strict, "strict", false, "fail if any setting cannot be converted")
	flags.BoolVar(&f.lenient, "lenient", false,
		"skip keywords that keepalived does not know either, and missing include files")
	return c
}

func importFiles(f importFlags, args []string, stdout, stderr io.Writer) error {
	opt, err := f.options()
	if err != nil {
		return err
	}
	sources, err := parseImportSources(args)
	if err != nil {
		return err
	}
	// Without the interfaces, the report only lacks a remark that quorate check makes too.
	opt.Links, _ = preflight.Links(fsm.Document{})
	// Pass the whole file system, because an include directive can name any file.
	res, err := keepalived.Import(os.DirFS("/"), sources, opt)
	if _, werr := res.Report.WriteTo(stderr); werr != nil {
		return werr
	}
	if err != nil {
		return fmt.Errorf("nothing was written:\n%w", err)
	}
	if err := writeOutput(stdout, string(res.YAML)); err != nil {
		return err
	}
	cfg, err := config.Parse("the generated file", res.YAML)
	if err == nil {
		err = config.CheckLimits(cfg)
	}
	if err != nil {
		return fmt.Errorf("the generated file must be corrected before quorate check accepts it:\n%w", err)
	}
	if err := config.CheckBootstrap(cfg); err != nil {
		return fmt.Errorf("the generated file must be corrected before it can form a cluster:\n%w", err)
	}
	if f.strict && res.Report.IsLossy() {
		return errors.New("some settings were lost or not understood, and --strict is set; see the report above")
	}
	return writeOutput(stderr, importNextStep(opt.Election, outputFileName(stdout)))
}

// outputFileName returns the path of the regular file that stdout is redirected to. Otherwise it
// returns the file name that the documentation uses.
func outputFileName(stdout io.Writer) string {
	if f, ok := termui.Raw(stdout).(*os.File); ok {
		info, err := f.Stat()
		name, linkErr := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", f.Fd()))
		if err == nil && linkErr == nil && info.Mode().IsRegular() {
			return name
		}
	}
	return "quorate.yaml"
}

// importNextStep names the part of the migration guide that follows an import. It leaves the other
// commands to the guide, because they differ between the hosts and some may have been run already.
func importNextStep(election config.Election, file string) string {
	file = config.ShellQuote([]string{file})
	if election == config.ElectVRRP {
		return fmt.Sprintf("next: run `quorate check %s`, and continue with docs/migrate.md#vrrp-only-mode\n", file)
	}
	return fmt.Sprintf("next: review %s, and continue with docs/migrate.md#2-read-the-report\n", file)
}

func (f importFlags) options() (keepalived.Options, error) {
	opt := keepalived.Options{
		Cluster:  f.cluster,
		Node:     f.node,
		Lenient:  f.lenient,
		Priority: uint8(f.priority),
		ConfigID: map[string]string{},
	}
	if f.priority < 1 || f.priority > 254 {
		return opt, usageErrorf("--vrrp-priority must be 1 to 254, got %d", f.priority)
	}
	switch f.election {
	case config.ElectRaft.String():
		opt.Election = config.ElectRaft
	case config.ElectVRRP.String():
		opt.Election = config.ElectVRRP
	default:
		return opt, usageErrorf("--election must be raft or vrrp, got %q", f.election)
	}
	if opt.Election == config.ElectVRRP && f.priority != config.DefaultPriority {
		return opt, usageErrorf("--vrrp-priority cannot be used with --election vrrp, where each router keeps its " +
			"priority from keepalived")
	}
	if f.witness != "" {
		token, problem, hint := values.ParseWitnessToken(f.witness)
		switch {
		case problem != "":
			return opt, usageErrorf("--witness %s; %s", problem, hint)
		case opt.Election == config.ElectVRRP:
			return opt, usageErrorf("--witness cannot be used with --election vrrp, which has no voting")
		}
		opt.Witness = token
	}
	for _, id := range f.configID {
		name, value := cutNodeName(id)
		opt.ConfigID[name] = value
	}
	for _, s := range f.peers {
		p, err := parseImportPeer(s)
		if err != nil {
			return opt, err
		}
		opt.Peers = append(opt.Peers, p)
	}
	if host, err := os.Hostname(); err == nil {
		opt.Host, _, _ = strings.Cut(host, ".")
	}
	return opt, nil
}

// cutNodeName splits an item of a list flag, which has the form [NAME=]VALUE. It removes the spaces
// around both parts.
func cutNodeName(item string) (name, value string) {
	name, value, hasName := strings.Cut(item, "=")
	if !hasName {
		return "", strings.TrimSpace(item)
	}
	return strings.TrimSpace(name), strings.TrimSpace(value)
}

// parseImportPeer parses a --peers value of the form [NAME=]ADDRESS[:PORT].
func parseImportPeer(s string) (p keepalived.Peer, err error) {
	name, address := cutNodeName(s)
	p.Node = name
	var problem, hint string
	p.Address, problem, hint = values.ParseNodeAddress(address)
	if problem != "" {
		return p, usageErrorf("--peers %s: must be [NAME=]ADDRESS[:PORT]; %s", strings.TrimSpace(s), hint)
	}
	return p, nil
}

// parseImportSources parses positional arguments of the form [NAME=]FILE.
func parseImportSources(args []string) ([]keepalived.Source, error) {
	if len(args) == 0 {
		return nil, usageErrorf("import requires the keepalived.conf of each node as arguments")
	}
	var out []keepalived.Source
	for _, a := range args {
		s := keepalived.Source{Name: a}
		if name, file, ok := strings.Cut(a, "="); ok && !strings.Contains(name, "/") {
			s.Node = name
			s.Name = file
		}
		abs, err := filepath.Abs(s.Name)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", s.Name, err)
		}
		s.Path = strings.TrimPrefix(filepath.ToSlash(abs), "/")
		out = append(out, s)
	}
	return out, nil
}
