package bootstrap

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"

	"github.com/quorate/quorate/cmd/quorate-services/internal/service"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
)

// maxMemberName is the length limit of the configuration key node. Kubernetes allows longer names.
const maxMemberName = 63

// memberNameFor returns the name of the member on a Kubernetes node.
func memberNameFor(node string) string {
	if len(node) <= maxMemberName {
		return node
	}
	sum := sha256.Sum256([]byte(node))
	suffix := fmt.Sprintf("-%x", sum[:4])
	return node[:maxMemberName-len(suffix)] + suffix
}

// memberName returns this node's name in the cluster, or "" if the pod does not know its node.
func (b nodeBootstrap) memberName() (string, error) {
	name := memberNameFor(b.nodeName)
	if name == "" || !raftnode.WasClusterMember(b.dataDir) {
		return name, nil
	}
	st, self, err := readClusterState(b.dataDir)
	if errors.Is(err, raftnode.ErrLocked) {
		return "", err
	}
	if err != nil {
		// Let the daemon start: it reports a damaged directory to its peers, and fences the VIPs.
		slog.Warn("cannot read this member's previous name", "error", err)
		return name, nil
	}
	if err := checkRename(st, self, name); err != nil {
		slog.Warn("this member keeps its previous name", "name", st.Nodes[self].Name, "node", b.nodeName, "reason", err)
		return st.Nodes[self].Name, nil
	}
	return name, nil
}

func readClusterState(dataDir string) (*fsm.State, fsm.InstanceID, error) {
	dir, err := raftnode.OpenDataDir(dataDir)
	if err != nil {
		return nil, fsm.InstanceID{}, err
	}
	defer dir.Close()
	if !raftnode.WasClusterMember(dataDir) { // opening has discarded the state of a removed node
		return &fsm.State{}, dir.Instance(), nil
	}
	info, err := raftnode.ReadRecoveryInfo(dir, slog.Default())
	return info.State, dir.Instance(), err
}

// checkRename returns the reason why the member self must not take the given name, or nil. Earlier
// releases named members after their hosts.
func checkRename(st *fsm.State, self fsm.InstanceID, name string) error {
	member, known := st.Nodes[self]
	if !known || member.Name == name {
		return nil
	}
	if other, taken := st.NodeByName(name); taken {
		return fmt.Errorf("the member at %s is named %s", other.Address, name)
	}
	for _, g := range st.Document.Groups {
		// The controller updates the priorities of its own groups.
		if _, listed := g.Priority[member.Name]; listed && g.Part != service.DefaultPart {
			return fmt.Errorf("the priority of group %s lists %s", g.Name, member.Name)
		}
	}
	return nil
}
