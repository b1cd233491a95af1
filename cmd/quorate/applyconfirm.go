package main

import (
	"cmp"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

// A submission is one request to change the cluster configuration.
type submission struct {
	seen   uint64 // the revision on which the change is based; 0 for the current one
	dryRun bool
	// force is set only after the daemon has asked for it, because an older daemon rejects the field.
	force bool
}

// A submitFunc sends a change of the cluster configuration to the daemon.
type submitFunc func(submission) (api.Applied, error)

// submitWithConfirmation submits a configuration change, and asks first if the change is harmful
// and the session is interactive.
func (o *applyOptions) submitWithConfirmation(c *cobra.Command, submit submitFunc) (api.Applied, error) {
	if !o.dryRun && !o.yes && isInteractive(c) {
		return o.submitInteractively(c, submit)
	}
	s := submission{seen: o.seenRevision, dryRun: o.dryRun}
	applied, err := submit(s)
	warnIfUnconfirmed(c, applied.Unconfirmed)
	outages := api.KeyErrorsWithCode(err, api.CodeWouldTakeDown)
	if len(outages) == 0 {
		return applied, err
	}
	if !o.yes {
		return applied, fmt.Errorf("%w\nFix the configuration or the service, or add --yes to make the change anyway", err)
	}
	s.force = true
	applied, err = submit(s)
	for _, e := range outages {
		applied.Warnings = append(applied.Warnings, "this change takes down "+e.Text)
	}
	return applied, err
}

// submitInteractively does a dry run first. If the change would remove a VIP that is in service, undo
// another change or take down a group, it shows the change and prompts. A confirmed change is pinned
// to the revision of the dry run, so that exactly the previewed change is applied.
func (o *applyOptions) submitInteractively(c *cobra.Command, submit submitFunc) (api.Applied, error) {
	plan, err := submit(submission{seen: o.seenRevision, dryRun: true})
	if err != nil {
		return plan, err
	}
	s := submission{seen: o.seenRevision}
	if len(plan.RemovedVIPs) > 0 || len(plan.Undone) > 0 {
		warnIfUnconfirmed(c, plan.Unconfirmed)
		if err := o.confirmChange(c, plan, nil); err != nil {
			return plan, err
		}
		s.seen = plan.PrevRevision
	}
	// A dry run tries no health check, so only this request can find an outage.
	applied, err := submit(s)
	outages := api.KeyErrorsWithCode(err, api.CodeWouldTakeDown)
	if len(outages) == 0 {
		return applied, err
	}
	if err := o.confirmChange(c, plan, outages); err != nil {
		return plan, err
	}
	return submit(submission{seen: cmp.Or(s.seen, plan.PrevRevision), force: true})
}

// confirmChange shows the change unless it has been shown, lists the outages, and prompts.
func (o *applyOptions) confirmChange(c *cobra.Command, plan api.Applied, outages []api.KeyError) error {
	err := printPage(c, c.ErrOrStderr(), func(p *termui.Page) {
		if !o.previewed {
			renderPreview(p, plan)
		}
		renderOutages(p, outages)
	})
	if err != nil {
		return err
	}
	o.previewed = true
	return confirm(c)
}

// renderPreview renders the dry run of a change, and the reasons why it needs confirmation.
func renderPreview(p *termui.Page, plan api.Applied) {
	renderWarnings(p, plan.Warnings)
	renderChange(p, plan)
	if len(plan.Undone) > 0 {
		p.Printf("\nThis undoes changes that the file lacks: %s.\n", humanize.JoinTruncated(plan.Undone))
	}
	if len(plan.RemovedVIPs) > 0 {
		p.Printf("\nThis change removes VIPs that are in service: %s.\n", humanize.JoinTruncated(plan.RemovedVIPs))
	}
}

// renderOutages renders the failures because of which a change would take down groups.
func renderOutages(p *termui.Page, outages []api.KeyError) {
	if len(outages) > 0 {
		p.Printf("\nThis change would take down groups that are up:\n")
	}
	for _, e := range outages {
		p.Printf("  %s\n", termui.Escape(e.Text))
	}
}

// isInteractive reports whether a command may stop for an optional confirmation. A script started
// from a terminal inherits standard input, so redirected output or --json is taken as the sign of a
// script. Standard error must be a terminal too, because the prompt is written there.
func isInteractive(c *cobra.Command) bool {
	if wantsJSON(c) {
		return false
	}
	return termui.IsTerminal(c.InOrStdin()) && termui.IsTerminal(c.OutOrStdout()) && termui.IsTerminal(c.ErrOrStderr())
}
