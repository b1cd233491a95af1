package raftnode

import (
	"errors"
	"io/fs"
	"os"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
)

const (
	// fileDiscard marks a data directory whose state is deleted when it is next opened.
	fileDiscard = "discard"
	// fileAllowBootstrap lets a node with BootstrapperConfig.JoinOnly take part in forming a
	// cluster. It is in the data directory so that the permission is lost together with the node's
	// state.
	fileAllowBootstrap = "allow-bootstrap"
)

// instanceFiles lists everything in a data directory that belongs to one instance. Other files,
// such as the blocklist, describe the host and outlive the instance.
var instanceFiles = []string{
	fileAllowBootstrap, fileAlone, fileLog, raftlog.SnapshotDir, fileState, filePromise, fileSuperseded,
	fileWitnessPosition, fileMaxBound, fileInstance,
}

// Discard durably marks the directory so that the next OpenDataDir deletes the node's state and
// creates a new instance ID. Call it only for an instance that was removed and no longer votes.
func (d *DataDir) Discard() error {
	return d.write(fileDiscard, []byte("This instance was removed from its cluster.\n"))
}

// finishDiscard deletes the instance's files if Discard was called. The marker is deleted last, so
// a crash cannot leave the old instance ID without its votes.
func (d *DataDir) finishDiscard() error {
	if _, err := os.Stat(d.file(fileDiscard)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return raftlog.WrapDirError(d.path, "read the data directory", err)
	}
	for _, names := range [][]string{instanceFiles, {fileDiscard}} {
		if err := d.removeDurably(names); err != nil {
			return raftlog.WrapDirError(d.path, "delete the state of the removed instance in", err)
		}
	}
	return nil
}

func (d *DataDir) removeDurably(names []string) error {
	for _, name := range names {
		if err := os.RemoveAll(d.file(name)); err != nil {
			return err
		}
	}
	dir, err := os.Open(d.path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

// AllowBootstrap grants or revokes the permission to form a cluster, for a node that otherwise only
// joins (BootstrapperConfig.JoinOnly). The permission ends when the node belongs to a cluster.
func (d *DataDir) AllowBootstrap(allow bool) error {
	if !allow {
		return d.removeDurably([]string{fileAllowBootstrap})
	}
	return d.write(fileAllowBootstrap, nil)
}

// mayBootstrap reports whether this node may form a cluster, or promise another node to help.
//
//quorate:rule rejoin-never-bootstraps
func (b *Bootstrapper) mayBootstrap() bool {
	if !b.cfg.JoinOnly {
		return true
	}
	_, err := os.Stat(b.cfg.Node.cfg.Dir.file(fileAllowBootstrap))
	return err == nil
}
