package main

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/slicesx"
	"github.com/quorate/quorate/internal/util/termui"
)

// completeTime is how long the shell waits for names of the live cluster.
const completionTimeout = 500 * time.Millisecond

// A naming lists what a word of the command line may be, as the daemon knows it, each
// with a description behind a tab.
type completer func(ctx context.Context, client *api.Client) ([]string, error)

// completing completes the command's words, the first by the first naming and so on. It
// is silent about everything: the shell shows nothing else.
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

// topics are what `explain` explains.
func completeExplainTopics(ctx context.Context, client *api.Client) ([]string, error) {
	out, err := completeGroups(ctx, client)
	return append(out, cobra.CompletionWithDesc(timingTopic, "the timeouts of the cluster")), err
}

var (
	completeNodes        = memberCompleter(func(core.MemberStatus) bool { return true })
	completeDrainedNodes = memberCompleter(func(m core.MemberStatus) bool { return m.Drained })
)

func memberCompleter(match func(core.MemberStatus) bool) completer {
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
