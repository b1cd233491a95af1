package raftnode

import (
	"errors"
	"io/fs"
	"os"

	"github.com/quorate/quorate/fsm"
)

// fileSuperseded records the cluster that has superseded this node's cluster.
const fileSuperseded = "superseded"

// A Superior describes another cluster with the same name and key that has permanently superseded
// this node's cluster.
type Superior struct {
	Cluster fsm.ClusterID `json:"cluster"`
	Nodes   []fsm.Node    `json:"nodes"` // the cluster's members at the time it was discovered
	Leader  fsm.Node      `json:"leader"`
}

// Superior returns the cluster that has superseded this node's cluster, or nil if there is none.
func (d *DataDir) Superior() (s *Superior, err error) {
	err = d.readJSON(fileSuperseded, &s)
	return s, err
}

// ForgetSuperior records that this node's cluster is no longer superseded.
func (d *DataDir) ForgetSuperior() error {
	if err := os.Remove(d.file(fileSuperseded)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return wrapDirError(d.path, "remove "+fileSuperseded+" in the data directory", err)
	}
	return nil
}

// SetSuperior durably records that s has superseded this node's cluster.
func (d *DataDir) SetSuperior(s Superior) error { return d.writeJSON(fileSuperseded, s) }
