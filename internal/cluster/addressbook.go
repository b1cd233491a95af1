package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
)

// An addressBook is the path of a file, next to the key file, that lists the addresses of the
// cluster's nodes. The configured peers can be incomplete and data_dir can be lost. With the key
// and this file, a node still finds its cluster instead of forming a second one. The path is empty
// if there is no key file.
type addressBook string

// A addressBookEntry is the address book's entry for one cluster. Entries are keyed by cluster
// name, because two daemons on a host can share a key file.
type addressBookEntry struct {
	// Key fingerprint; an entry with a different key belongs to a different cluster.
	Key   string           `json:"key"`
	Nodes []netip.AddrPort `json:"nodes"`
}

func addressBookFor(keyFile string) addressBook {
	if keyFile == "" {
		return ""
	}
	return addressBook(keyFile + ".nodes")
}

func (b addressBook) read() (map[string]addressBookEntry, error) {
	text, err := os.ReadFile(string(b))
	if b == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	entries := map[string]addressBookEntry{}
	if err == nil {
		err = json.Unmarshal(text, &entries)
	}
	if err != nil {
		return nil, fmt.Errorf("read the saved node addresses: %s: %w", b, err)
	}
	return entries, nil
}

// lookup returns the saved node addresses of a cluster, provided that they were saved under one of
// the cluster key fingerprints in keys.
func (b addressBook) lookup(cluster string, keys []string) ([]netip.AddrPort, error) {
	entries, err := b.read()
	e := entries[cluster]
	if !slices.Contains(keys, e.Key) {
		return nil, err
	}
	return e.Nodes, err
}

// save stores the node addresses of a cluster, unless the file is already up to date.
func (b addressBook) save(nodes []netip.AddrPort, cluster, key string) error {
	entries, _ := b.read() // an unreadable file is useless, so overwrite it
	if old := entries[cluster]; b == "" || old.Key == key && slices.Equal(old.Nodes, nodes) {
		return nil
	}
	if entries == nil {
		entries = map[string]addressBookEntry{}
	}
	entries[cluster] = addressBookEntry{Key: key, Nodes: nodes}
	text, err := json.MarshalIndent(entries, "", "  ")
	if err != nil {
		return err
	}
	return durable.Replace(string(b), append(text, '\n'), 0o600)
}

// updateAddressBook saves the current node addresses. If this cluster has yielded to a duplicate
// with the same name and key, it saves the duplicate's addresses instead, because no node should
// rejoin the cluster that yielded.
func (m *Member) updateAddressBook() {
	st := m.raft.State()
	_, isMember := st.Nodes[m.self.ID]
	addrs := sortedAddresses(fsm.SortedByName(st.Nodes))
	if s := m.supersededBy.Load(); s != nil {
		addrs = sortedAddresses(s.Nodes)
		isMember = len(s.Nodes) > 0
	}
	if !isMember {
		// This node is not a cluster member; keep the saved addresses so that it can still find the
		// cluster.
		return
	}
	// Leave out a witness that is shared between clusters, because it cannot help to find the other
	// nodes.
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return a == m.witness.addr() })
	err := m.addressBook.save(addrs, m.cfg.Cluster, m.secrets.Keys()[0].Fingerprint())
	wasUnwritable := m.addressBookUnwritable.Swap(err != nil)
	if err != nil && !wasUnwritable {
		m.log.Info("failed to save the node addresses; relying on `peers` in the configuration file", "error", err)
	}
}

// describeAddressBook adds a problem to s if the address book is not writable and `peers` names no
// other node. After losing its data_dir, such a node could not find its cluster.
func (m *Member) describeAddressBook(s *nodestatus.Status) {
	if !m.addressBookUnwritable.Load() {
		return
	}
	st := m.raft.State()
	for _, node := range st.Nodes {
		if slices.Contains(*m.peers.Load(), node.Address) && node.ID != m.self.ID {
			return
		}
	}
	if others := sortedAddresses(m.keyHolders(st)); len(others) > 1 {
		s.AddProblem(nodestatus.CodeNoPeers,
			"`peers` in this node's configuration file lists no other node, so the host "+
				"could form a second cluster if it lost its data_dir; set: "+
				strings.TrimSpace(string(config.Render(config.Config{Peers: others}))))
	}
}
