package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/doctor/diagnose"
	"github.com/quorate/quorate/internal/termui"
)

func newRemoveCommand() *cobra.Command {
	var req api.NodeRequest
	c := bindDaemonCommand(&cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster permanently",
		Long: `Permanently remove a dead or drained node from the cluster. Its name and address can be reused
immediately. Its vote is removed a few seconds later, when earlier leases have expired. To
rejoin under any name, the host must first delete its data_dir.

The command refuses if too few of the remaining voters are reachable, or if the node is running
and owns groups. --force overrides both checks. In the first case all VIPs are down until enough
voters return; in the second, the node's VIPs are down during the failover. --force never risks
two owners, and the last voter cannot be removed.

With on_quorum_loss: hold, an unreachable node may still hold its VIPs, and the cluster does not
wait for a removed node. Power off its host first, and confirm that with --stopped. A reachable
node must be drained first, even with --force.`,
		Example:           "  quorate remove n3                # n3 is dead\n  quorate drain n3 && quorate remove n3",
		Args:              exactArgs(1, "a node"),
		ValidArgsFunction: completeArgs(completeNodes),
	}, daemonCommand[api.Removed]{
		request: func(ctx context.Context, client *api.Client, args []string) (api.Removed, error) {
			req.Node = args[0]
			return client.Remove(ctx, req)
		},
		render: func(p *termui.Page, r api.Removed) {
			fmt.Fprintf(p, "%s was removed; its name and address can be reused\n%s\n",
				r.Node, describeRemainingVoters(r))
		},
	})
	c.Flags().BoolVar(&req.Force, "force", false, "remove the node even if this causes an outage")
	c.Flags().BoolVar(&req.Stopped, "stopped", false, "confirm that the node holds no VIPs: its host is powered off "+
		"or has a new data_dir")
	return c
}

// describeRemainingVoters says how many voters are left after a removal, and how many of them may fail.
func describeRemainingVoters(r api.Removed) string {
	remain := fmt.Sprintf("%d voters remain", r.Voters)
	switch {
	case r.Voters == 1:
		return "1 voter remains: no fault tolerance; add two nodes"
	case r.Voters == 2:
		return remain + ": no fault tolerance, the VIPs go down if either fails; add a node or a witness"
	case r.FaultTolerance < 1:
		return remain + ": no fault tolerance, because not all of them are ready; see `quorate status`"
	}
	return remain + ": the cluster " + diagnose.DescribeTolerance(r.FaultTolerance)
}
