package raftnode

import (
	"errors"
	"io/fs"
	"os"

	"github.com/quorate/quorate/fsm"
)

// fileSuperseded names the cluster for which the one of this directory stands back.
const fileSuperseded = "superseded"

// A Superior is another cluster of the same name and key for which this node's cluster stands back for good.
type Superior struct {
	Cluster fsm.ClusterID `json:"cluster"`
	Nodes   []fsm.Node    `json:"nodes"` // its members, as they were when it was found
	Leader  fsm.Node      `json:"leader"`
}

// Superior returns the cluster for which this node's cluster stands back, or nil if there is none.
func (d *DataDir) Superior() (s *Superior, err error) {
	err = d.readJSON(fileSuperseded, &s)
	return s, err
}

// ForgetSuperior notes that this node's cluster does not stand back any more.
func (d *DataDir) ForgetSuperior() error {
	if err := os.Remove(d.file(fileSuperseded)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wrapDirError(d.path, "remove "+fileSuperseded+" in the data directory", err)
	}
	return nil
}

// SetSuperior writes that to the disk.
func (d *DataDir) SetSuperior(s Superior) error { return d.writeJSON(fileSuperseded, s) }
