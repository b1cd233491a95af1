package raftnode

import (
	"bufio"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/testutil/must"
	"github.com/quorate/quorate/tests/testutil/tier"
)

// Environment variables for the child process.
const (
	crashDir  = "QUORATE_CRASH_DIR"  // the data directory
	crashLook = "QUORATE_CRASH_LOOK" // if set, the child only reports what it finds
)

// TestCrashChild is the child process that TestCrash kills. It prints what it found in its data
// directory, and then each write that it has acknowledged as durable.
func TestCrashChild(t *testing.T) {
	path := os.Getenv(crashDir)
	if path == "" {
		t.Skip("a helper process of another test")
	}
	d, err := OpenDataDir(path)
	if err != nil {
		fmt.Printf("\nrefused %v\n", err)
		return
	}
	s := listen(t, "127.0.0.1:0")
	self := fsm.Node{
		ID:      d.Instance(),
		Name:    "n1",
		Role:    fsm.Member,
		Address: netip.MustParseAddrPort(s.Addr().String()),
	}
	n, err := Open(Config{Self: self, Dir: d, Stream: s, Sink: &recorder{}, Log: discardLogger()})
	if err != nil {
		fmt.Printf("\nrefused %v\n", err)
		return
	}
	go func() {
		if err := n.Run(t.Context()); err != nil {
			fmt.Printf("\nrefused %v\n", err)
		}
		os.Exit(0)
	}()
	waitUntil(t, "Raft is running", func() bool { return n.local.raft.Load() != nil })
	if !n.HasState() {
		must.Do(t, n.Bootstrap(t.Context(), []fsm.Node{self}))
	}
	makeLeader(t, n)
	waitUntilTermApplied(t, n)
	fmt.Printf("\nfound %d %d\n", n.State().Index, d.MaxLeaseBound().Milliseconds())
	if os.Getenv(crashLook) != "" {
		return
	}
	if !n.State().Formed() {
		commitReal(t, n, fsm.Command{
			Form: &fsm.Form{Cluster: instance(9), Name: "prod", Nodes: []fsm.Node{self}, Document: document()},
		})
	}
	for i := 1; ; i++ {
		seen := n.State().Assignments["web"].Epoch
		commitReal(t, n, fsm.Command{
			Assign: &fsm.Assign{Group: "web", Owner: self.ID, Seen: seen, Reason: fsm.ReasonFirstOwner},
		})
		fmt.Printf("\nentry %d\n", n.State().Index)
		if i%5 == 0 {
			hold := d.MaxLeaseBound() + time.Millisecond
			must.Do(t, d.SetMaxLeaseBound(hold))
			fmt.Printf("\nhold %d\n", hold.Milliseconds())
		}
		if i%7 == 0 {
			must.Do(t, n.local.raft.Load().Snapshot().Error())
		}
	}
}

// A childReport is what a child process printed before it exited.
type childReport struct {
	refused     string
	found, hold uint64 // the last entry and the lease bound that it found at startup
	entry, next uint64 // the last entry and the lease bound that it acknowledged as durable
	rest        string // all other output
}

// runChild runs a child process on a data directory, and kills it the given time after its first
// write. If life is 0, the child only opens the directory and exits.
func runChild(t *testing.T, dir string, life time.Duration) (c childReport) {
	t.Helper()
	child := exec.Command(os.Args[0], "-test.run=^TestCrashChild$", "-test.count=1", "-test.timeout=5m")
	child.Env = append(os.Environ(), crashDir+"="+dir)
	if life == 0 {
		child.Env = append(child.Env, crashLook+"=1")
	}
	out := must.Get(child.StdoutPipe())(t)
	child.Stderr = child.Stdout
	must.Do(t, child.Start())
	begun := false
	for lines := bufio.NewScanner(out); lines.Scan(); {
		line := lines.Text()
		text, refused := strings.CutPrefix(line, "refused ")
		found, _ := fmt.Sscanf(line, "found %d %d", &c.found, &c.hold)
		entry, _ := fmt.Sscanf(line, "entry %d", &c.entry)
		hold, _ := fmt.Sscanf(line, "hold %d", &c.next)
		switch {
		case refused:
			c.refused = text
		case entry == 1 && !begun:
			begun = true
			time.AfterFunc(life, func() { _ = child.Process.Kill() })
		case found+entry+hold == 0 && line != "":
			c.rest += line + "\n"
		}
	}
	_ = child.Wait() // the child was killed, or has printed why it exited
	return c
}

// TestCrash repeatedly kills a node while it is writing, and then also truncates its files, as a
// power failure might. At the next start, either all acknowledged writes are present, or the node
// fails with advice for the operator.
func TestCrash(t *testing.T) {
	rounds := tier.Size(3, 12)
	r := rand.New(rand.NewPCG(1, 2))
	dir := t.TempDir()
	var last childReport
	for i := range rounds {
		now := runChild(t, dir, time.Duration(r.IntN(40))*time.Millisecond+time.Microsecond)
		if now.refused != "" || now.entry == 0 {
			t.Fatalf("round %d: the node committed nothing after a kill, want it to start; error: %q\n%s",
				i, now.refused, now.rest)
		}
		if now.found < last.entry || now.hold < last.next {
			t.Fatalf("round %d: after a kill the node has entry %d and lease bound %d ms, want at least the acknowledged %d and %d ms",
				i, now.found, now.hold, last.entry, last.next)
		}
		now.next = max(now.next, now.hold)
		last = now
		for _, file := range nonEmptyFiles(t, dir) {
			damaged := t.TempDir()
			must.Do(t, os.CopyFS(damaged, os.DirFS(dir)))
			info := must.Get(os.Stat(filepath.Join(damaged, file)))(t)
			size := r.Int64N(info.Size() + 1)
			must.Do(t, os.Truncate(filepath.Join(damaged, file), size))
			c := runChild(t, damaged, 0)
			advice := strings.Contains(c.refused, "delete") || strings.Contains(c.refused, "write ")
			if c.refused == "" && (c.found < last.entry || c.hold < last.next) || c.refused != "" && !advice ||
				c.refused+c.rest == "" && c.found == 0 {
				t.Errorf("%s truncated to %d of %d bytes: the node has entry %d of %d and lease bound %d of %d ms, error %q; "+
					"want all acknowledged writes or an error with advice\n%.1500s",
					file, size, info.Size(), c.found, last.entry, c.hold, last.next, c.refused, c.rest)
			}
		}
	}
	t.Logf("%d entries acknowledged", last.entry)
}

// nonEmptyFiles returns the non-empty files in a data directory.
func nonEmptyFiles(t *testing.T, dir string) (all []string) {
	t.Helper()
	must.Do(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		if info, err := e.Info(); err != nil || info.Size() == 0 {
			return err
		}
		all = append(all, path)
		return nil
	}))
	return all
}
