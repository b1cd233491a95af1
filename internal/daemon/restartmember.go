package daemon

import (
	"fmt"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
)

// checkRestart implements restartChecker.checkMember. It accepts every change that the manual orders before
// a restart, such as a new name, address, role or lease.
func (m *membership) checkRestart(file *config.Config, changed bool) *nodestatus.RestartProblem {
	active := m.node.cfg
	if file.Election != active.Election {
		return nil // the operator is about to stop all nodes
	}
	if changed || m.secretsErr != nil { // a key rotation changes the active key after the file
		m.secretsErr = m.secrets.CheckFiles(file)
	}
	namesake, isNameTaken := m.node.member.Raft().State().NodeByName(file.Node)
	dirErr := m.dir.CheckSameFiles(file.DataDir)
	switch {
	case file.Cluster != active.Cluster:
		return &nodestatus.RestartProblem{
			Cause:  "its configuration file names another cluster",
			Repair: fmt.Sprintf("set `cluster: %s` in %s", active.Cluster, file.Path()),
		}
	case file.Node != active.Node && isNameTaken && namesake.ID != m.dir.Instance():
		return &nodestatus.RestartProblem{
			Cause:  "its configuration file has the name of node " + file.Node,
			Repair: fmt.Sprintf("set `node: %s` in %s", active.Node, file.Path()),
		}
	case m.secretsErr != nil:
		return &nodestatus.RestartProblem{
			Cause:  "its key or TLS files cannot be used with this cluster",
			Detail: m.secretsErr.Error(),
			Repair: "restore those files; the key_file of any other node has the right key",
		}
	case dirErr != nil && file.DataDir != active.DataDir:
		return &nodestatus.RestartProblem{
			Cause:  "its configuration file names a data_dir without its data",
			Detail: dirErr.Error(),
			Repair: fmt.Sprintf("set `data_dir: %s` again, or stop the daemon and move that directory", active.DataDir),
		}
	case dirErr != nil:
		return &nodestatus.RestartProblem{
			Cause:  "files in its data_dir were deleted or replaced",
			Detail: dirErr.Error(),
			Repair: "while all other nodes are up, stop the daemon, delete its data_dir, run `quorate remove " +
				active.Node + "` on another node, and start the daemon again; repair one node at a time",
		}
	}
	return nil
}
