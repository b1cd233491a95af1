package main

import (
	"context"
	"errors"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/internal/cli/render"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/witness/server"
)

var errWitnessHost = errors.New("this host is a shared witness and not a node: run the command on a host of " +
	"the cluster, or run quorate status to see the state of the witness")

// usesDefaultPaths reports whether the command is about this host, and not about a selected daemon.
func usesDefaultPaths(c *cobra.Command) bool {
	return !c.Flags().Changed("socket") && !c.Flags().Changed("config")
}

// inspectLocalWitness returns the status of this host's shared witness. It returns nil if there is
// none, or if the command selects a daemon.
func inspectLocalWitness(ctx context.Context, c *cobra.Command) *server.Status {
	if !usesDefaultPaths(c) {
		return nil
	}
	return server.Inspect(ctx, defaultWitnessDir)
}

// isWitnessOnly reports whether this host has the shared witness w, which may be nil, and no sign of
// a node.
func isWitnessOnly(w *server.Status) bool {
	if w == nil {
		return false
	}
	_, socketErr := os.Stat(defaultSocket)
	_, nodeErr := os.Stat(defaultConfig)
	if errors.Is(nodeErr, fs.ErrPermission) { // the packages close its directory to other users
		_, nodeErr = os.Stat(config.DefaultDataDir)
	}
	return errors.Is(socketErr, fs.ErrNotExist) && errors.Is(nodeErr, fs.ErrNotExist)
}

// newWitnessReport returns the status of a host that has a shared witness and no node.
func newWitnessReport(w *server.Status) statusReport {
	r := newStatusReport(render.WitnessFindings(w))
	r.SharedWitness = w
	r.Wait = "a shared witness cannot tell whether that is safe; run `quorate status --wait` on a host of the cluster"
	return r
}

// isAboutWitness reports whether r describes only a shared witness.
func (r statusReport) isAboutWitness() bool {
	return r.SharedWitness != nil && r.Status == nil && r.Host == nil
}
