package setup

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// A JoinIdentity is the name and role with which a host must join. The zero value leaves both to the
// host.
type JoinIdentity struct {
	// Names lists the names that the host may use. There are several only if the file does not say
	// which one belongs to the host. If there are none, the host may use any name that is not taken.
	Names []string
	// Witness is true if no priority is left for the host, so that it can only be a witness.
	Witness bool
}

// IdentityOf returns the identity of the host at addr. Only an imported file prescribes one: its
// priorities and scripts refer to node names that the user may never have typed, and a host with
// another name would silently get neither.
//
// Once the cluster has formed, only the hosts that the import has named are bound, so that nodes can
// be added as in any other cluster.
func (f Files) IdentityOf(addr netip.Addr, cluster ClusterInfo) JoinIdentity {
	if f.Imported == nil {
		return JoinIdentity{}
	}
	listed := f.listedNames(cluster)
	if name := f.Imported[addr]; slices.Contains(listed, name) && name != f.Config.Node {
		return JoinIdentity{Names: []string{name}}
	}
	if cluster.Document != nil || len(listed) == 0 {
		return JoinIdentity{}
	}
	// The user has changed a name or an address since the import, or the import had no
	// keepalived.conf for this host.
	taken := []string{f.Config.Node}
	for _, p := range OtherPeers(f.Config) {
		taken = append(taken, f.Imported[p.Addr()])
	}
	free := slicesx.Difference(listed, taken)
	return JoinIdentity{Names: free, Witness: len(free) == 0}
}

// listedNames returns the node names in the priorities of all groups. If the user has removed the
// priorities from a new cluster, it returns the imported names, on which scripts can still depend.
func (f Files) listedNames(cluster ClusterInfo) []string {
	groups := f.Config.Document.Groups
	if cluster.Document != nil {
		groups = cluster.Document.Groups
	}
	var names []string
	for _, g := range groups {
		names = slices.AppendSeq(names, maps.Keys(g.Priority))
	}
	if len(names) == 0 && cluster.Document == nil {
		names = slices.Collect(maps.Values(f.Imported))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// checkIdentity returns an error if the host at addr must not join as req asks. file is the path of f.
func (f Files) checkIdentity(req JoinRequest, addr netip.Addr, cluster ClusterInfo, file string) error {
	id := f.IdentityOf(addr, cluster)
	// A witness needs no priority, but must not take the name of a host that has one.
	isUnlistedWitness := req.Witness && !slices.Contains(f.listedNames(cluster), req.Node)
	switch {
	case isUnlistedWitness:
		return nil
	case req.Witness && slices.Contains(id.Names, req.Node):
		return fmt.Errorf("this host cannot join as the witness %s, because the imported file %s on node %s has a "+
			"priority for %[1]s, and a witness holds no VIP: run the same command without --witness, or with another "+
			"name after --node", req.Node, file, f.Config.Node)
	case slices.Contains(id.Names, req.Node):
		return nil
	case len(id.Names) > 0:
		return fmt.Errorf("this host cannot join as %s, because the imported priorities and scripts in %s on node %s "+
			"need another name for %s: run the same command with --node %s", req.Node, file, f.Config.Node, addr,
			strings.Join(id.Names, " or --node "))
	case id.Witness:
		return fmt.Errorf("this host cannot join as %s, because the imported file %s on node %s has no priority for "+
			"the host at %s: add a name of its own to priority: in each group there, or join under such a name with "+
			"--witness", req.Node, file, f.Config.Node, addr)
	}
	return nil
}
