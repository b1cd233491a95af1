package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// completionTimeout limits how long shell completion waits for the daemon.
const completionTimeout = 500 * time.Millisecond

// A completer queries the daemon for the possible values of one argument. Each value is followed by
// a tab and a description.
type completer func(ctx context.Context, client *api.Client) ([]string, error)

// completeArgs returns a completion function that completes the nth positional argument with the
// nth completer. Errors are ignored, because the shell displays only candidates.
func completeArgs(completers ...completer) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) (names []string, _ cobra.ShellCompDirective) {
		if len(args) < len(completers) {
			names = runCompleter(cmd, completers[len(args)])
		}
		return names, cobra.ShellCompDirectiveNoFileComp
	}
}

func runCompleter(cmd *cobra.Command, list completer) []string {
	t := daemonTarget{}
	t.socket, _ = cmd.Flags().GetString("socket")
	t.configFile, _ = cmd.Flags().GetString("config")
	client, err := t.newClient()
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(cmd.Context(), completionTimeout)
	defer cancel()
	names, err := list(ctx, client)
	if err != nil {
		return nil
	}
	return names
}

func completeGroups(ctx context.Context, client *api.Client) (out []string, err error) {
	s, err := client.Status(ctx)
	for _, v := range s.VIPs {
		out = append(out, cobra.CompletionWithDesc(v.Name, "on "+cmp.Or(v.Owner, "none")))
	}
	return out, err
}

// completeExplainTopics lists the arguments of `quorate explain`: the groups and "timing".
func completeExplainTopics(ctx context.Context, client *api.Client) ([]string, error) {
	out, err := completeGroups(ctx, client)
	return append(out, cobra.CompletionWithDesc(timingTopic, "the timeouts of the cluster")), err
}

var (
	completeNodes        = memberCompleter(func(nodestatus.MemberStatus) bool { return true })
	completeDrainedNodes = memberCompleter(func(m nodestatus.MemberStatus) bool { return m.Drained })
)

func memberCompleter(match func(nodestatus.MemberStatus) bool) completer {
	return func(ctx context.Context, client *api.Client) (out []string, err error) {
		s, err := client.Status(ctx)
		for _, m := range s.Members {
			if match(m) {
				out = append(out, cobra.CompletionWithDesc(m.Name, m.Role+" "+m.Address))
			}
		}
		return out, err
	}
}

func completeRevisions(ctx context.Context, client *api.Client) ([]string, error) {
	all, err := client.History(ctx)
	return slicesx.Map(all, func(r api.Revision) string {
		return cobra.CompletionWithDesc(fmt.Sprint(r.Revision), termui.FormatTime(r.At)+" "+revisionAuthor(r))
	}), err
}
