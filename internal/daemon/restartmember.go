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
	}
	return m.checkDataDir(file.DataDir)
}

// checkDataDir returns what would keep this member from resuming from the data directory at path, or nil.
func (m *membership) checkDataDir(path string) *nodestatus.RestartProblem {
	active, raft := m.node.cfg, m.node.member.Raft()
	damage := raft.CheckRestart(path)
	if damage == nil {
		return nil
	}
	p := &nodestatus.RestartProblem{
		Cause:      "files in its data_dir were deleted or replaced",
		Detail:     damage.Problem,
		Repair:     damage.Repair,
		LosesState: damage.Starts,
	}
	const moveBack = "if the original files were moved, move them back, but never use a copy or a backup. " +
		"Only if they are gone, "
	switch {
	case path != active.DataDir:
		p.Cause = "its configuration file names a data_dir without its data"
		p.Repair = fmt.Sprintf("set `data_dir: %s` again, or stop the daemon and move that directory", active.DataDir)
	case p.Repair != "":
	case len(raft.State().Nodes) == 1:
		p.Repair = moveBack + "run `quorate snapshot save` before the daemon stops, and follow " +
			"docs/disaster-recovery.md#rebuild-the-cluster-from-a-backup"
	default:
		p.Repair = moveBack + "replace this node while all others are up: docs/nodes.md#replace-a-node"
	}
	return p
}
