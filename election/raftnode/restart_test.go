package raftnode

import (
	"context"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/filedamage"
	"github.com/quorate/quorate/tests/testutil/must"
)

// An idleMember is a node whose stores are open, but which does not run Raft, and so survives any damage.
type idleMember struct {
	*Node
	close func()
}

// openMember opens the data directory at path as a start does.
func openMember(path string) (m idleMember, err error) {
	d, err := OpenDataDir(path)
	if err != nil {
		return m, err
	}
	n, err := Open(Config{Self: fsm.Node{ID: d.Instance()}, Dir: d, Sink: &recorder{}, Log: discardLogger()})
	if err != nil {
		d.Close()
		return m, err
	}
	return idleMember{n, sync.OnceFunc(func() {
		_ = n.stores.Close() // the test may have damaged the file
		d.Close()
	})}, nil
}

// dirWithSnapshot returns the data directory of a single node that has taken a snapshot.
func dirWithSnapshot(t *testing.T, trailingLogs uint64) string {
	d := must.Get(OpenDataDir(t.TempDir()))(t)
	defer d.Close()
	s := listen(t, "127.0.0.1:0")
	self := fsm.Node{ID: d.Instance(), Name: "n1", Role: fsm.Member, Address: netip.MustParseAddrPort(s.Addr().String())}
	n := must.Get(Open(Config{Self: self, Dir: d, Stream: s, Sink: &recorder{}, Log: discardLogger()}))(t)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	waitUntil(t, "Raft is running", func() bool { return n.local.raft.Load() != nil })
	must.Do(t, n.Bootstrap(ctx, []fsm.Node{self}))
	makeLeader(t, n)
	waitUntilTermApplied(t, n)
	commitReal(t, n, fsm.Command{
		Form: &fsm.Form{Cluster: instance(9), Name: "prod", Nodes: []fsm.Node{self}, Document: document()},
	})
	r := n.local.raft.Load()
	settings := r.ReloadableConfig()
	settings.TrailingLogs = trailingLogs
	must.Do(t, r.ReloadConfig(settings))
	must.Do(t, r.Snapshot().Error())
	if damage := n.CheckRestart(d.Path()); damage != nil {
		t.Errorf("CheckRestart() after a snapshot = %+v, want nil", damage)
	}
	cancel()
	must.Do(t, <-ended)
	return d.Path()
}

// TestCheckRestartAgreesWithOpen damages each file of a directory with a snapshot, which the real daemons of
// TestRestartWarningIsTrue do not live long enough to take.
func TestCheckRestartAgreesWithOpen(t *testing.T) {
	for name, trailingLogs := range map[string]uint64{"whole log": 100, "short log": 1, "empty log": 0} {
		original := os.DirFS(dirWithSnapshot(t, trailingLogs))
		must.Do(t, fs.WalkDir(original, ".", func(entry string, _ fs.DirEntry, err error) error {
			for kind, damage := range filedamage.All {
				if entry == "." {
					break
				}
				t.Run(name+"/"+entry+"/"+kind, func(t *testing.T) {
					path := t.TempDir()
					must.Do(t, os.CopyFS(path, original))
					m := must.Get(openMember(path))(t)
					defer m.close()
					must.Do(t, damage(filepath.Join(path, entry)))
					isLogLost := entry == fileLog || name != "whole log" && strings.HasPrefix(entry, "snapshots")
					if d := m.CheckRestart(path); d != nil && d.Repair == "" && !isLogLost {
						t.Errorf("CheckRestart() = %+v, want a repair, because the log is complete", d)
					}
					compareCheckWithOpen(t, m)
				})
			}
			return err
		}))
	}
}

func compareCheckWithOpen(t *testing.T, m idleMember) {
	t.Helper()
	path := m.cfg.Dir.Path()
	damage := m.CheckRestart(path)
	m.close()
	again, err := openMember(path)
	isBack := err == nil && again.cfg.Self.ID == m.cfg.Self.ID
	if err == nil {
		defer again.close()
	}
	if predicted := damage == nil || damage.Starts; isBack != predicted {
		t.Fatalf("CheckRestart() = %+v, but the same instance opens again: %t (error %v)", damage, isBack, err)
	}
	if isBack && damage == nil && again.stores.AtStart.LastTerm != m.stores.AtStart.LastTerm {
		t.Errorf("CheckRestart() = nil, but the log ends at %+v instead of %+v", again.stores.AtStart, m.stores.AtStart)
	}
	if damage != nil && strings.Contains(damage.Problem+damage.Repair, "whole directory") {
		t.Errorf("CheckRestart() = %+v, want no advice to delete the directory", damage)
	}
}

// An instance ID without its votes must never return, so its repair is not advised while the log is lost.
func TestCheckRestartOfEmptiedDirectory(t *testing.T) {
	path := dirWithSnapshot(t, 0)
	m := must.Get(openMember(path))(t)
	defer m.close()
	moved := filepath.Join(t.TempDir(), "moved")
	must.Do(t, os.Rename(path, moved))
	if damage := m.CheckRestart(path); damage == nil || damage.Repair != "" || damage.Starts {
		t.Errorf("CheckRestart(missing directory) = %+v, want damage without a repair", damage)
	}
	if damage := m.CheckRestart(moved); damage != nil {
		t.Errorf("CheckRestart(new name of the directory) = %+v, want nil", damage)
	}
}

// On a full or read-only disk, hashicorp/raft cannot create the test file with which it opens the snapshots.
func TestCheckRestartIgnoresFailedWrite(t *testing.T) {
	path := dirWithSnapshot(t, 0)
	m := must.Get(openMember(path))(t)
	defer m.close()
	obstacle := filepath.Join(path, "snapshots", "permTest")
	must.Do(t, os.Mkdir(obstacle, 0o700))
	must.Do(t, os.WriteFile(filepath.Join(obstacle, "change"), nil, 0o600))
	if damage := m.CheckRestart(path); damage != nil {
		t.Errorf("CheckRestart() with intact snapshots = %+v, want nil", damage)
	}
}
