package raftnode

import (
	"errors"
	"io/fs"
	"os"

	"github.com/quorate/quorate/election/raftnode/internal/raftlog"
	"github.com/quorate/quorate/fsm"
)

// fileSuperseded is the file that records which cluster has superseded this node's cluster.
const fileSuperseded = "superseded"

// A SupersedingCluster describes another cluster that has the same name and key as this node's
// cluster, and has superseded it: the other cluster stays active, and this node's cluster has
// stepped down permanently.
type SupersedingCluster struct {
	Cluster fsm.ClusterID `json:"cluster"`
	Nodes   []fsm.Node    `json:"nodes"` // the cluster's members at the time it was discovered
	Leader  fsm.Node      `json:"leader"`
}

// SupersededBy returns the cluster that has superseded this node's cluster, or nil if there is
// none.
func (d *DataDir) SupersededBy() (s *SupersedingCluster, err error) {
	err = d.readJSON(fileSuperseded, &s)
	return s, err
}

// ClearSupersededBy removes the record that another cluster has superseded this node's cluster.
func (d *DataDir) ClearSupersededBy() error {
	if err := os.Remove(d.file(fileSuperseded)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return raftlog.WrapDirError(d.path, "remove "+fileSuperseded+" in the data directory", err)
	}
	return nil
}

// SetSupersededBy durably records that the cluster s has superseded this node's cluster.
func (d *DataDir) SetSupersededBy(s SupersedingCluster) error { return d.writeJSON(fileSuperseded, s) }
