package main

import (
	"cmp"
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/util/termui"
)

func newHistoryCommand() *cobra.Command {
	var part string
	c := &cobra.Command{
		Use:   "history [REVISION]",
		Short: "List the revisions of the document, or print one",
		Long: "List the revisions of the document that the cluster remembers: when each was applied, and by whom. With a\n" +
			"revision its document is printed as a configuration file has it, passwords of VRRP included: what belongs to no\n" +
			"part, or with --part that part.",
		Example:           "  quorate history\n  quorate history 3 > old.yaml",
		Args:              takesAtMost("a revision"),
		ValidArgsFunction: completing(revisions),
	}
	partFlag(c, &part, "only of this part of the document")
	return asking(c, question[any]{ask: askHistory, text: func(p *termui.Page, answer any) { historyText(p, answer, part) }})
}

func askHistory(ctx context.Context, client *api.Client, args []string) (any, error) {
	if len(args) == 0 {
		return client.History(ctx)
	}
	n, err := revisionOf(args[0])
	if err != nil {
		return nil, err
	}
	return client.Revision(ctx, n)
}

// historyText is the list, or the document of the one that was asked for. With a part it is that of this part.
func historyText(p *termui.Page, answer any, part string) {
	if one, is := answer.(api.Revision); is {
		if part != "" {
			one.Document = cmp.Or(one.Parts[part], "vips: {}\n")
		}
		p.WriteString(one.Document)
		return
	}
	rows := termui.Columns("REVISION", "WHEN", "WHO", "GROUPS")
	for _, r := range answer.([]api.Revision) {
		if part != "" && r.Part != part {
			continue
		}
		rows.Add(r.Revision, termui.Date(r.At), who(r), r.Groups)
	}
	p.Rows(rows)
}

func revisionOf(text string) (uint64, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n == 0 {
		return 0, misuse("%q is no revision: they are numbers from 1; `quorate history` lists them", text)
	}
	return n, nil
}

func who(r api.Revision) string { return cmp.Or(r.By, "the cluster was formed with it") }
