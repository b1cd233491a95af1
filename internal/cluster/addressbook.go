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
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
)

// An addressBook is the path of a file beside the key that says where the nodes of the cluster are. The list of peers in the
// configuration may lack some, and data_dir may be lost. With the key and this file a node still finds the cluster, and does not form a
// second one. It is empty if there is no key file.
type addressBook string

// A bookEntry has what the file knows about one cluster, by its name. Two daemons of one host may have the same key file.
type bookEntry struct {
	Key   string           `json:"key"` // the fingerprint; an entry with another key belongs to another cluster
	Nodes []netip.AddrPort `json:"nodes"`
}

func addressBookFor(keyFile string) addressBook {
	if keyFile == "" {
		return ""
	}
	return addressBook(keyFile + ".nodes")
}

func (b addressBook) read() (map[string]bookEntry, error) {
	text, err := os.ReadFile(string(b))
	if b == "" || errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	entries := map[string]bookEntry{}
	if err == nil {
		err = json.Unmarshal(text, &entries)
	}
	if err != nil {
		return nil, fmt.Errorf("read where the cluster's nodes are: %s: %w", b, err)
	}
	return entries, nil
}

// recall returns where the nodes of the cluster were, if the entry has one of these keys.
func (b addressBook) lookup(cluster string, keys []string) ([]netip.AddrPort, error) {
	entries, err := b.read()
	e := entries[cluster]
	if !slices.Contains(keys, e.Key) {
		return nil, err
	}
	return e.Nodes, err
}

// note writes down where the nodes of the cluster are, unless the file says so already.
func (b addressBook) save(nodes []netip.AddrPort, cluster, key string) error {
	entries, _ := b.read() // a file that cannot be read is useless, and is written anew
	if old := entries[cluster]; b == "" || old.Key == key && slices.Equal(old.Nodes, nodes) {
		return nil
	}
	if entries == nil {
		entries = map[string]bookEntry{}
	}
	entries[cluster] = bookEntry{Key: key, Nodes: nodes}
	text, err := json.MarshalIndent(entries, "", "  ")
	if err != nil {
		return err
	}
	return durable.Replace(string(b), append(text, '\n'), 0o600)
}

// noteNodes keeps the address book up to date. It leaves out a cluster that stands back, because no node should return to that.
func (n *Member) updateAddressBook() {
	st := n.raft.State()
	_, isMember := st.Nodes[n.self.ID]
	addrs := sortedAddresses(fsm.ByName(st.Nodes))
	if s := n.supersededBy.Load(); s != nil {
		addrs, isMember = sortedAddresses(s.Nodes), len(s.Nodes) > 0
	}
	if !isMember {
		return // there is no cluster yet, or it goes on without this node; the older entry leads there
	}
	addrs = slices.DeleteFunc(addrs, func(a netip.AddrPort) bool { return a == n.witness.addr() }) // a witness knows clusters, and not nodes
	err := n.book.save(addrs, n.cfg.Cluster, n.secrets.Keys()[0].Fingerprint())
	if !n.bookUnwritable.Swap(err != nil) && err != nil {
		n.log.Info("cannot write down where the cluster's nodes are; `peers` in the configuration has to do", "error", err)
	}
}

// describeBook warns if this node would be alone after the loss of its data_dir, because nothing else names another node.
func (n *Member) describeAddressBook(s *core.Status) {
	if !n.bookUnwritable.Load() {
		return
	}
	st := n.raft.State()
	for _, m := range st.Nodes {
		if slices.Contains(*n.peers.Load(), m.Address) && m.ID != n.self.ID {
			return
		}
	}
	if others := sortedAddresses(n.keyHolders(st)); len(others) > 1 {
		s.Problems = append(s.Problems, "`peers` in this node's file names no other node: should the host lose its data_dir, it could form a second cluster; "+
			"write there: "+strings.TrimSpace(string(config.Render(config.Config{Peers: others}))))
	}
}
