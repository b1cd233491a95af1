package raftnode

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
)

// A DirDamage describes why a running node could not resume from a data directory.
type DirDamage struct {
	Problem string // names the file
	// Repair says how to repair the file. It is empty if the directory has lost Raft state, which
	// nothing but the original files can restore.
	Repair string
	// Starts is true if the node would start, but without some of its votes or log entries.
	Starts bool
}

// CheckRestart returns what would keep this node from resuming from the data directory at path, or nil.
// It reads the files as OpenDataDir and Open do, and ignores I/O errors, which the disk probe reports.
// Calls must not overlap.
func (n *Node) CheckRestart(path string) *DirDamage {
	// Lost Raft state comes first, because restoring the instance ID without it would be unsafe.
	err := n.stores.CheckReopen(path)
	if loss, ok := errors.AsType[*raftlog.LossError](err); ok {
		if loss.IsRedundant {
			return &DirDamage{Problem: loss.Error(), Repair: "delete " + loss.Path + ", because the log has every entry"}
		}
		// Without its instance ID, the node would not even start as itself.
		return &DirDamage{Problem: loss.Error(), Starts: loss.Opens && n.checkSmallFiles(path) == nil}
	}
	if damage := unreadable(err); damage != nil {
		return damage
	}
	return n.checkSmallFiles(path)
}

// checkSmallFiles examines the other files that a start must be able to read.
func (n *Node) checkSmallFiles(path string) *DirDamage {
	own, disk := n.cfg.Dir, &DataDir{path: path}
	instanceErr := disk.loadInstance()
	if instanceErr == nil && disk.id != own.id {
		instanceErr = errors.New("another instance")
	}
	if errors.Is(instanceErr, fs.ErrNotExist) && !n.HasState() {
		instanceErr = nil // the node can join under any ID
	}
	promiseRepair := "delete " + disk.file(filePromise) + ", which a member no longer needs"
	if !n.HasState() {
		promiseRepair = "wait until this node has joined its cluster, and then " + promiseRepair
	}
	for _, f := range []struct {
		name   string
		err    error
		repair string
	}{
		{fileInstance, instanceErr, fmt.Sprintf("run `echo %s > %s`", own.id, disk.file(fileInstance))},
		{fileMaxBound, disk.loadMaxBound(), fmt.Sprintf("run `echo %s > %s`", own.MaxLeaseBound(), disk.file(fileMaxBound))},
		{filePromise, disk.readJSON(filePromise, new(election.BootstrapPromise)), promiseRepair},
		{fileWitnessPosition, disk.readJSON(fileWitnessPosition, new(WitnessPosition)),
			"delete " + disk.file(fileWitnessPosition) + ", which the daemon writes again"},
	} {
		_, isSystemErr := errors.AsType[syscall.Errno](f.err)
		switch {
		case errors.Is(f.err, fs.ErrNotExist):
			return &DirDamage{Problem: disk.file(f.name) + " is missing", Repair: f.repair}
		case f.err != nil && !isSystemErr:
			return &DirDamage{Problem: disk.file(f.name) + " has the wrong content", Repair: f.repair}
		case unreadable(f.err) != nil:
			return unreadable(f.err)
		}
	}
	return nil
}

// unreadable returns the damage if err says that a file has the wrong type or permissions, or else nil.
func unreadable(err error) *DirDamage {
	pathErr, ok := errors.AsType[*fs.PathError](err)
	switch {
	case ok && errors.Is(err, fs.ErrPermission):
		return &DirDamage{Problem: pathErr.Error(), Repair: "give the daemon's user access to " + pathErr.Path}
	case ok && (errors.Is(err, syscall.EISDIR) || errors.Is(err, syscall.ENOTDIR)):
		return &DirDamage{Problem: pathErr.Error(), Repair: "rename " + pathErr.Path + ", which has the wrong file type"}
	}
	return nil
}
