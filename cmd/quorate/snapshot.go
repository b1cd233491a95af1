package main

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/api"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/yamlfile"
	"github.com/quorate/quorate/internal/termui"
	"github.com/quorate/quorate/internal/util/humanize"
)

func newSnapshotCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "snapshot save|restore|print FILE",
		Short:   "Back up and restore the cluster state",
		Example: "  quorate snapshot save /var/backups/quorate.json\n  quorate snapshot restore /var/backups/quorate.json",
		RunE: func(c *cobra.Command, args []string) error {
			text := "snapshot requires a subcommand (save, restore or print) and a file"
			if len(args) > 0 {
				for _, near := range c.SuggestionsFor(args[0]) {
					text += fmt.Sprintf("; did you mean snapshot %s?", near)
				}
			}
			return usageErrorf("%s", text)
		},
	}
	c.AddCommand(newSnapshotSaveCommand(), newSnapshotRestoreCommand(), newSnapshotPrintCommand())
	c.SuggestionsMinimumDistance = 2
	return c
}

// A snapshotSaveReport is the JSON output of `quorate snapshot save`.
type snapshotSaveReport struct {
	File     string `json:"file"`     // the path of the snapshot file
	Cluster  string `json:"cluster"`  // the cluster name
	Revision uint64 `json:"revision"` // the revision of the cluster configuration
	Index    uint64 `json:"index"`    // the index of the last Raft log entry in the snapshot
	// why the saved state may be out of date; absent if a quorum has confirmed it
	Unconfirmed string `json:"unconfirmed,omitempty"`
}

func newSnapshotSaveCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "save FILE",
		Short: "Save the cluster state to a file",
		Long: `Save the replicated state to a JSON file with a checksum and mode 0600. It contains the cluster
configuration (including VRRP passwords), the nodes, the owners and the history. On a node without
a quorum, the command saves that node's copy, and warns that it may be out of date.

FILE may also be a pipe or a character device. With /dev/stdout, the command prints its own
result to standard error.`,
		Example: "  quorate snapshot save /var/backups/quorate.json",
		Args:    exactArgs(1, "a file"),
	}
	return bindDaemonCommand(c, daemonCommand[snapshotSaveReport]{
		request: func(ctx context.Context, client *api.Client, args []string) (snapshotSaveReport, error) {
			return saveSnapshot(ctx, c, client, args[0])
		},
		render: func(p *termui.Page, r snapshotSaveReport) {
			p.Printf("saved %s: cluster %s, revision %d, index %d\n", r.File, r.Cluster, r.Revision, r.Index)
		},
	})
}

func saveSnapshot(ctx context.Context, cmd *cobra.Command, client *api.Client, file string) (snapshotSaveReport, error) {
	s, err := client.Snapshot(ctx)
	if err != nil {
		return snapshotSaveReport{}, err
	}
	if _, err := s.DecodeState(); err != nil {
		return snapshotSaveReport{}, err
	}
	report := snapshotSaveReport{file, s.Cluster, s.Revision, s.Index, s.Unconfirmed}
	warnIfUnconfirmed(cmd, s.Unconfirmed)
	s.Unconfirmed = "" // its advice does not apply to a file
	b, err := json.MarshalIndent(s, "", "  ")
	if err != nil {
		return snapshotSaveReport{}, fmt.Errorf("encode the snapshot: %w", err)
	}
	if err := writeOutputFile(cmd, file, append(b, '\n')); err != nil {
		return snapshotSaveReport{}, fmt.Errorf("write %s: %w", file, err)
	}
	return report, nil
}

func newSnapshotRestoreCommand() *cobra.Command {
	return bindDaemonCommand(&cobra.Command{
		Use:   "restore FILE",
		Short: "Restore the cluster configuration and drained nodes from a snapshot",
		Long: `Restore the cluster configuration, as "quorate apply" would, and the set of drained nodes from a
snapshot of this cluster. A damaged snapshot or one from another cluster is rejected.

Owners and epochs are not restored, because reusing an epoch could allow two owners. Membership
is not restored either; it changes only when nodes join or are removed. Named parts of the
configuration are not changed; use "quorate snapshot print --part" to extract one.`,
		Example: "  quorate snapshot restore /var/backups/quorate.json",
		Args:    exactArgs(1, "a file"),
	}, daemonCommand[api.Restored]{
		request: func(ctx context.Context, client *api.Client, args []string) (api.Restored, error) {
			s, err := readSnapshot(args[0])
			if err != nil {
				return api.Restored{}, err
			}
			return client.Restore(ctx, s)
		},
		render: renderRestored,
	})
}

func renderRestored(p *termui.Page, r api.Restored) {
	renderApplied(p, r.Applied)
	list := func(nodes []string, what string) {
		if len(nodes) > 0 {
			p.Printf("%s: %s\n", humanize.Join(nodes), what)
		}
	}
	list(r.Drained, "drained")
	list(r.Undrained, "no longer drained")
	list(r.Missing, "drained in the snapshot, and no longer in the cluster")
}

func newSnapshotPrintCommand() *cobra.Command {
	var part string
	c := &cobra.Command{
		Use:   "print FILE",
		Short: "Print the cluster configuration in a snapshot",
		Long: `Print the cluster configuration in a snapshot in configuration file syntax, including VRRP
passwords. No daemon is needed. Pass the output to "quorate apply" to load it into another
cluster.`,
		Example: "  quorate snapshot print /var/backups/quorate.json > vips.yaml",
		Args:    exactArgs(1, "a file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := readSnapshot(args[0])
			if err != nil {
				return err
			}
			st, err := s.DecodeState()
			if err != nil {
				return fmt.Errorf("%s: %w", args[0], err)
			}
			return printf(cmd, "%s", config.RenderDocument(st.Document.OnlyPart(part)))
		},
	}
	addPartFlag(c, &part, "print this named part of the cluster configuration (default: everything outside named parts)")
	return c
}

// maxSnapshotBytes limits the size of a snapshot file that is read.
const maxSnapshotBytes = 16 << 20

func readSnapshot(file string) (s api.Snapshot, err error) {
	b, err := config.ReadFile(nil, "the snapshot", file, maxSnapshotBytes)
	if err != nil {
		return s, err
	}
	if err := json.Unmarshal(yamlfile.DecodeBOM(b), &s); err != nil {
		return s, fmt.Errorf("read the snapshot: %s is damaged or is not a snapshot: %w; use another copy", file, err)
	}
	return s, nil
}
