package main

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/termui"
)

func newHistoryCommand() *cobra.Command {
	var part string
	c := &cobra.Command{
		Use:   "history [REVISION]",
		Short: "List the revisions of the cluster configuration, or print one",
		Long: `List the retained revisions of the cluster configuration, with the time and author of each.

With REVISION, print that revision in configuration file syntax, including VRRP passwords. Named
parts are omitted; use --part to print one of them.`,
		Example:           "  quorate history\n  quorate history 3 > old.yaml",
		Args:              atMostOneArg("a revision"),
		ValidArgsFunction: completeArgs(completeRevisions),
	}
	addPartFlag(c, &part, "show only this named part of the cluster configuration")
	return bindDaemonCommand(c, daemonCommand[any]{
		request: requestHistory,
		render:  func(p *termui.Page, answer any) { renderHistory(p, answer, part) },
	})
}

func requestHistory(ctx context.Context, client *api.Client, args []string) (any, error) {
	if len(args) == 0 {
		return client.History(ctx)
	}
	n, err := parseRevision(args[0])
	if err != nil {
		return nil, err
	}
	return client.Revision(ctx, n)
}

// renderHistory renders either the list of revisions or the configuration of a single revision. A
// non-empty part restricts the output to that part of the cluster configuration.
func renderHistory(p *termui.Page, result any, part string) {
	if one, ok := result.(api.Revision); ok {
		if part != "" {
			one.Document = cmp.Or(one.Parts[part], "vips: {}\n")
		}
		p.WriteString(one.Document)
		return
	}
	rows := termui.NewTable("REVISION", "TIME", "AUTHOR", "GROUPS")
	for _, r := range result.([]api.Revision) {
		if part != "" && r.Part != part {
			continue
		}
		rows.Add(r.Revision, termui.FormatTime(r.At), revisionAuthor(r), r.Groups)
	}
	p.AddTable(rows)
}

func parseRevision(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n == 0 {
		return 0, usageErrorf("invalid revision %q: revisions are numbered from 1; run `quorate history` to list them",
			text)
	}
	return n, nil
}

func revisionAuthor(r api.Revision) string { return cmp.Or(r.By, "initial configuration") }
