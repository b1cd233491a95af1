package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/cli/setup"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/token"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// issueJoinToken creates a join token and prints the commands that the other nodes run to join.
func (o *initOptions) issueJoinToken(cmd *cobra.Command, files setup.Files) error {
	cfg := files.Config
	cluster := queryClusterInfo(cmd.Context(), cfg)
	switch {
	case len(setup.OtherPeers(cfg)) == 0:
		return fmt.Errorf("%s lists no other node: add at least two to peers: first", o.file)
	case len(cluster.MissingPeers(cfg)) == 0:
		return fmt.Errorf("all nodes listed in %s have already joined: add the new node to peers: first", o.file)
	}
	created, err := setup.EnsureKey(cfg)
	if err != nil {
		return err
	}
	if created {
		fmt.Fprintf(cmd.OutOrStdout(), "wrote %s\n", cfg.KeyFile)
	}
	if isBeforeCutOver(files, cluster) { // until the other hosts join, a correction is needed only here
		if err := o.checkFiles(cmd, files, "run `quorate init --invite` again"); err != nil {
			return err
		}
	}
	tok, err := setup.IssueJoinToken(o.file, cfg, o.tokenTTL)
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	return writeOutput(out, joinInstructions(tok, files, cluster, termui.IsTerminal(out)))
}

// isBeforeCutOver reports whether the file was imported from keepalived and its cluster does not run yet.
func isBeforeCutOver(files setup.Files, cluster setup.ClusterInfo) bool {
	return files.Imported != nil && cluster.Document == nil
}

// joinInstructions tells the user what to run on each host that has yet to join. An argument shows in
// ps and in the log of sudo, so a user at a terminal gets the token separately, to paste at a prompt.
// Scripts get a complete command.
func joinInstructions(tok token.Join, files setup.Files, cluster setup.ClusterInfo, onTerminal bool) string {
	const keepSecret = "Keep the join token secret: it gives access to the cluster key.\n"
	command, warning, ending := "quorate init --join "+tok.String(), " "+keepSecret, ""
	switch {
	case onTerminal:
		command, warning = "quorate init --join -", "\n"
		ending = "Paste this join token at the prompt.\n" + keepSecret + "\n  " + tok.String() + "\n\n"
	case strings.Contains(command, "["): // some shells treat the brackets of an IPv6 address as a glob
		command = "quorate init --join '" + tok.String() + "'"
	}
	type join struct{ host, flags, note string }
	joins := slicesx.Map(cluster.MissingPeers(files.Config), func(peer netip.AddrPort) join {
		flags, note := identityFlags(files.IdentityOf(peer.Addr(), cluster))
		if isBeforeCutOver(files, cluster) {
			flags += " --no-start"
		}
		return join{peer.Addr().String(), flags, note}
	})
	var b strings.Builder
	for i, same := range slicesx.GroupBy(joins, func(j join) string { return j.flags + j.note }) {
		hosts := strings.Join(slicesx.Map(same, func(j join) string { return j.host }), " and ")
		if i == 0 {
			fmt.Fprintf(&b, "\nNow run this on %s before %s.%s", hosts, tok.Expires.Format("15:04"), warning)
		} else {
			fmt.Fprintf(&b, "Run this on %s.\n", hosts)
		}
		fmt.Fprintf(&b, "%s\n  %s%s\n\n", same[0].note, command, same[0].flags)
	}
	return b.String() + ending
}

// identityFlags returns the flags with which a host gets its identity, and a line that explains them if
// the user has a choice.
func identityFlags(id setup.JoinIdentity) (flags, note string) {
	switch {
	case id.Witness:
		return " --witness", "A host without a priority in the file joins as a witness, which never holds a VIP.\n"
	case len(id.Names) == 1:
		return " --node " + id.Names[0], ""
	case len(id.Names) > 1:
		return " --node NAME", "Replace NAME with the name that the host has in the priorities: " +
			strings.Join(id.Names, " or ") + ".\n"
	}
	return "", ""
}

// maxJoinInput limits the text around a join token on standard input, in bytes.
const maxJoinInput = 4096

// joinTokenOf returns the token of the flag --join, whose value - stands for standard input.
func joinTokenOf(cmd *cobra.Command, value string) (token.Join, error) {
	if value != "-" {
		return token.ParseJoin(value)
	}
	if termui.IsTerminal(cmd.InOrStdin()) {
		return promptJoinToken(cmd.InOrStdin(), cmd.ErrOrStderr())
	}
	text, err := readJoinToken(cmd)
	if err != nil {
		return token.Join{}, err
	}
	return token.ParseJoin(text)
}

// promptJoinToken asks until it gets a valid token. Mail and chat programs wrap lines, so the token
// may continue on the next one.
func promptJoinToken(in io.Reader, out io.Writer) (token.Join, error) {
	lines := bufio.NewScanner(io.LimitReader(in, maxJoinInput))
	entered := ""
	for {
		fmt.Fprint(out, "Join token: ")
		if !lines.Scan() {
			fmt.Fprintln(out)
			return token.Join{}, errors.New("nothing was written: no valid join token was entered")
		}
		entered += lines.Text()
		tok, err := token.ParseJoin(lines.Text())
		if err == nil {
			return tok, nil
		}
		if tok, err := token.ParseJoin(entered); err == nil {
			return tok, nil
		}
		fmt.Fprintf(out, "  %v\n", err)
	}
}

func readJoinToken(cmd *cobra.Command) (string, error) {
	b, err := io.ReadAll(io.LimitReader(cmd.InOrStdin(), maxJoinInput))
	if err != nil {
		return "", fmt.Errorf("read the join token: %w", err)
	}
	return string(b), nil
}

// newServeJoinTokenCommand returns the hidden command that `quorate init` leaves running in the
// background while its join token is valid.
func newServeJoinTokenCommand() *cobra.Command {
	return &cobra.Command{
		Use:     setup.ServeCommand + " FILE",
		Hidden:  true,
		Args:    exactArgs(1, "a configuration file"),
		Short:   "Serve a join token (started by `quorate init`)",
		Example: "  quorate serve-invitation /etc/quorate/quorate.yaml",
		RunE: func(cmd *cobra.Command, args []string) error {
			tok, err := readJoinToken(cmd)
			if err != nil {
				return err
			}
			return setup.ServeJoinToken(cmd.Context(), args[0], tok, queryClusterInfo)
		},
	}
}

// queryClusterInfo asks the daemon for the reachable members and the active cluster configuration.
// If the daemon does not respond or the cluster has not formed yet, the result is empty and the
// join server relies on the configuration file alone.
func queryClusterInfo(ctx context.Context, cfg *config.Config) (c setup.ClusterInfo) {
	client := api.NewClient(cfg.Socket, version)
	defer client.Close()
	if st, err := client.Status(ctx); err == nil && st.State != nodestatus.NodeRemoved {
		for _, m := range st.Members {
			if addr, err := netip.ParseAddrPort(m.Address); err == nil && m.Alive {
				c.Reachable = append(c.Reachable, addr)
			}
		}
	}
	if state, err := client.State(ctx); err == nil {
		c.Document = new(state.Document.OnlyPart(""))
	}
	return c
}
