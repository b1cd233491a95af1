package raftlog

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
)

const (
	// replaceAdvice is the advice for a node that cannot rejoin under its old instance ID. The cluster
	// refuses the new instance until the old one is removed.
	replaceAdvice = "delete the whole directory, run `quorate remove` for this node on another node, and start " +
		"quorate again (docs/nodes.md#replace-a-node). If the other nodes have no quorum, first read " +
		"docs/disaster-recovery.md"
	// DamagedAdvice ends each error about a corrupt file in the data directory.
	DamagedAdvice = "the data directory is corrupt: " + replaceAdvice
)

// WrapDirError wraps an error from the data directory with the operation, the path and advice for
// the operator.
func WrapDirError(path, op string, err error) error {
	advice := ""
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		advice = ": the disk is full; free some space so that quorate can persist its votes"
	case errors.Is(err, syscall.EROFS):
		advice = ": the file system is read-only; set data_dir to a writable directory"
	case errors.Is(err, fs.ErrPermission):
		advice = ": change its owner to the user that runs quorate, or set data_dir to another directory"
	case errors.Is(err, syscall.ENOTDIR):
		advice = ": a component of the path is a file; set data_dir to a directory"
	}
	return fmt.Errorf("%s %s: %w%s", op, path, err, advice)
}
