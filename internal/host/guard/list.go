// Package guard keeps a host that was ever a member of a cluster from using the addresses of the cluster, even if its daemon does
// not run. It writes down what the fence guards, and restores the fence after a reboot or a failed start.
package guard

import (
	"bytes"
	"encoding/json"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/quorate/quorate/election/durable"
	"github.com/quorate/quorate/election/raftnode"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/host"
)

// A List contains what a member guards.
type Blocklist struct {
	// Serial counts the changes. Of two copies, the one with the greater Serial is up to date.
	Serial    uint64       `json:"serial"`
	Cluster   string       `json:"cluster"`
	Addresses []netip.Addr `json:"addresses"`
	// SpeaksFor has the addresses from which the host may send without a lease, as long as it does not answer ARP for them.
	SpeaksFor []netip.Addr `json:"speaks_for,omitempty"`
	// Devices are the devices by which the host speaks to others. They are stored, because the device of a container cannot be
	// recognised before it has an address.
	Interfaces []string `json:"devices,omitempty"`
	// LinkLocal has the link-local addresses with the devices for which they are. On other links they are somebody else's.
	LinkLocal map[netip.Addr][]string `json:"link_local,omitempty"`
}

// Empty reports whether there is nothing to guard.
func (l Blocklist) IsEmpty() bool { return len(l.Addresses)+len(l.SpeaksFor) == 0 }

// A Memory has the paths of the files that contain the list. One is beside the configuration file, where it is found even if the
// configuration cannot be read. The other is in data_dir. There are two because each place may be lost, full or read-only.
type Store []string

// MemoryOf returns the Memory of the daemon with this configuration file. cfg is nil if the file cannot be read.
func NewStore(file string, cfg *config.Config) Store {
	var dir string
	if cfg != nil {
		dir = cfg.DataDir
	} else {
		dir = guessDataDir(file)
	}
	s := Store{file + ".guarded"}
	if dir == "" { // election: vrrp
		return s
	}
	return append(s, filepath.Join(dir, "guarded"))
}

var dataDirPattern = regexp.MustCompile(`(?m)^data_dir:[ \t]+["']?([^"'#\r\n]*[^"'#\s])`)

// dirIn finds data_dir in a configuration file that has an error elsewhere. If the directory of the file is read-only, as in a
// container, the only list is in data_dir.
func guessDataDir(file string) string {
	text, _ := os.ReadFile(file) // if the file cannot be read, the default is the best guess
	if m := dataDirPattern.FindSubmatch(text); m != nil {
		return string(m[1])
	}
	return config.DefaultDataDir
}

// Read returns the newest copy of the list, or an empty list if none was written. A copy that cannot be read is an error only if
// there is no other.
func (s Store) Read() (newest Blocklist, err error) {
	var errs []error
	found := false
	for _, path := range s {
		l, err := readBlocklist(path)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			errs = append(errs, err)
		case !found || l.isNewerThan(newest):
			newest, found = l, true
		}
	}
	if found {
		return newest, nil
	}
	return Blocklist{}, errors.Join(errs...)
}

// follows reports whether l is newer than the other copy. An older copy remains if its place could not be written when the list
// changed, and it may lack addresses.
//
//quorate:rule guard-newest
func (l Blocklist) isNewerThan(other Blocklist) bool { return l.Serial > other.Serial }

func readBlocklist(path string) (l Blocklist, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return l, err
	}
	if err := json.Unmarshal(b, &l); err != nil { // not strict: a later version may write more fields
		return l, &fs.PathError{Op: "understand", Path: path, Err: err}
	}
	return l, nil
}

// Write writes the list to each place that does not have it yet. It fails only if no place has it afterwards.
func (s Store) Write(l Blocklist) error {
	prev, _ := s.Read() // a copy that cannot be read is replaced
	l.Serial = prev.Serial
	if !equalJSON(l, prev) {
		l.Serial++
	}
	text, err := json.Marshal(l)
	if err != nil {
		return err
	}
	text = append(text, '\n')
	var errs []error
	for _, path := range s {
		if current, err := os.ReadFile(path); err == nil && bytes.Equal(current, text) {
			continue
		}
		if err := durable.Replace(path, text, 0o600); err != nil {
			errs = append(errs, err)
		}
	}
	if len(errs) < len(s) {
		return nil
	}
	return errors.Join(errs...)
}

func equalJSON(a, b Blocklist) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && bytes.Equal(x, y)
}

// Of returns the list of the host with this configuration. The list is empty if the host never was a member of the cluster.
//
// A host may have been a member according to its data_dir but have no list, because its release wrote none. Then the list is made
// from the configuration file. If the stored list has another cluster's name, either the name or the whole file may be wrong, so
// the addresses of both are guarded.
func (s Store) ForConfig(cfg *config.Config) (Blocklist, error) {
	l, err := s.Read()
	switch {
	case l.Cluster == cfg.Cluster && !l.IsEmpty():
		return l.without(cfg.Address.Addr()), err
	case !raftnode.HadState(cfg.DataDir):
		return Blocklist{}, err
	}
	return blocklistFromConfig(cfg, slices.Concat(l.Addresses, l.SpeaksFor)), err
}

// without removes this host's own address, which may have been an address of the cluster before. If that address were guarded,
// the daemon could never learn that the cluster has given it up.
func (l Blocklist) without(own netip.Addr) Blocklist {
	isOwn := func(a netip.Addr) bool { return a == own }
	l.Addresses, l.SpeaksFor = slices.DeleteFunc(slices.Clone(l.Addresses), isOwn), slices.DeleteFunc(slices.Clone(l.SpeaksFor), isOwn)
	return l
}

// Known returns what the host with this configuration file must guard. cfg is nil if the file cannot be read. The list is empty
// if the host never was a member or uses no fence.
func Load(file string, cfg *config.Config) (Blocklist, error) {
	store := NewStore(file, cfg)
	switch {
	case cfg == nil:
		return store.Read()
	case cfg.Election != config.ElectRaft || cfg.Fence != config.BPF:
		return Blocklist{}, nil
	}
	return store.ForConfig(cfg)
}

// listOf returns a list with the addresses of the configuration file and some more. It never contains this host's own address.
func blocklistFromConfig(cfg *config.Config, extra []netip.Addr) Blocklist {
	addrs := slices.Concat(cfg.Document.Addrs(), extra)
	slices.SortFunc(addrs, netip.Addr.Compare)
	addrs = slices.DeleteFunc(slices.Compact(addrs), func(a netip.Addr) bool { return a == cfg.Address.Addr() })
	return NewBlocklist(cfg, cfg.Document, addrs, nil)
}

// New returns the list of a host that guards these addresses while the cluster has this document.
func NewBlocklist(cfg *config.Config, doc fsm.Document, addrs []netip.Addr, devices []string) Blocklist {
	l := Blocklist{Cluster: cfg.Cluster, Interfaces: devices, LinkLocal: host.LinkLocalInterfaces(doc)}
	for _, name := range cfg.SpeaksFor {
		if g, ok := doc.Group(name); ok {
			l.SpeaksFor = append(l.SpeaksFor, g.Addrs()...)
		}
	}
	for _, a := range addrs {
		if !slices.Contains(l.SpeaksFor, a) {
			l.Addresses = append(l.Addresses, a)
		}
	}
	return l
}
