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

// crashDir says in which data directory the child works, and crashLook that it is only to open it.
const crashDir, crashLook = "QUORATE_CRASH_DIR", "QUORATE_CRASH_LOOK"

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
	n, err := Open(Config{Self: self, Dir: d, Stream: s, Sink: &recorder{}, Log: quiet()})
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
	await1(t, "it runs", func() bool { return n.raft.Load() != nil })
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
			Assign: &fsm.Assign{Group: "web", Owner: self.ID, Seen: seen, Reason: fsm.ReasonFirst},
		})
		fmt.Printf("\nentry %d\n", n.State().Index)
		if i%5 == 0 {
			hold := d.MaxLeaseBound() + time.Millisecond
			must.Do(t, d.SetMaxLeaseBound(hold))
			fmt.Printf("\nhold %d\n", hold.Milliseconds())
		}
		if i%7 == 0 {
			must.Do(t, n.raft.Load().Snapshot().Error())
		}
	}
}

// A crash is what a child said before it ended.
type crash struct {
	refused     string
	found, hold uint64 // at the start
	entry, next uint64 // acknowledged: the last entry, and the longest hold
	rest        string // what is neither
}

// work runs a child in a directory, and kills it so long after the first thing that it did there;
// 0: it ends by itself.
func work(t *testing.T, dir string, life time.Duration) (c crash) {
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
	_ = child.Wait() // it was killed, or has said why it ended
	return c
}

// TestCrash repeatedly kills a node while it is writing, and then also truncates its files, as a
// power failure might. At the next start, either all acknowledged writes are present, or the node
// fails with advice for the operator.
func TestCrash(t *testing.T) {
	rounds := tier.Size(3, 12)
	r := rand.New(rand.NewPCG(1, 2))
	dir := t.TempDir()
	var last crash
	for i := range rounds {
		now := work(t, dir, time.Duration(r.IntN(40))*time.Millisecond+time.Microsecond)
		if now.refused != "" || now.entry == 0 {
			t.Fatalf("round %d: after a kill it does not start: %s\n%s", i, now.refused, now.rest)
		}
		if now.found < last.entry || now.hold < last.next {
			t.Fatalf("round %d: it found entry %d and hold %d, and had acknowledged %d and %d",
				i, now.found, now.hold, last.entry, last.next)
		}
		now.next = max(now.next, now.hold)
		last = now
		for _, file := range files(t, dir) {
			damaged := t.TempDir()
			must.Do(t, os.CopyFS(damaged, os.DirFS(dir)))
			info := must.Get(os.Stat(filepath.Join(damaged, file)))(t)
			size := r.Int64N(info.Size() + 1)
			must.Do(t, os.Truncate(filepath.Join(damaged, file), size))
			c := work(t, damaged, 0)
			advice := strings.Contains(c.refused, "delete") || strings.Contains(c.refused, "write ")
			if c.refused == "" && (c.found < last.entry || c.hold < last.next) || c.refused != "" && !advice ||
				c.refused+c.rest == "" && c.found == 0 {
				t.Errorf("%s has %d of %d bytes: found entry %d of %d, hold %d of %d; refused: %q\n%.1500s",
					file, size, info.Size(), c.found, last.entry, c.hold, last.next, c.refused, c.rest)
			}
		}
	}
	t.Logf("%d entries acknowledged", last.entry)
}

// files are those of a data directory that have something in them.
func files(t *testing.T, dir string) (all []string) {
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
