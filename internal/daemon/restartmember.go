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
	active := m.node.cfg
	damage := m.node.member.Raft().CheckRestart(path)
	if damage == nil {
		return nil
	}
	p := &nodestatus.RestartProblem{
		Cause:      "files in its data_dir were deleted or replaced",
		Detail:     damage.Problem,
		Repair:     damage.Repair,
		LosesState: damage.Starts,
	}
	switch {
	case path != active.DataDir:
		p.Cause = "its configuration file names a data_dir without its data"
		p.Repair = fmt.Sprintf("set `data_dir: %s` again, or stop the daemon and move that directory", active.DataDir)
	case p.Repair == "":
		// The backup comes first, because every other host may have lost the same files.
		p.Repair = "if the original files were moved, move them back, but never use a copy or a backup. If they are " +
			"gone, run `quorate snapshot save` before the daemon stops, and follow " +
			"docs/nodes.md#if-a-running-node-loses-its-data"
	}
	return p
}
