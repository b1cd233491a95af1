package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

// Squeezes returns the faults that take disk or memory from a node. They need a cluster
// with Disks, or with Memory.
func Squeezes() []Fault {
	both := func(f Fault) []Fault {
		of, at := f, f
		of.Name, of.Text, of.At = f.Name+"-leader", "leader: "+f.Text, Leader
		at.At = OwnerLeader
		return []Fault{of, at}
	}
	var out []Fault
	out = append(out, both(Fault{Name: "disk-full", Text: "disk full", Effect: HandOver, Fixed: true, Do: diskFull, Check: logs(diskBad, "this is over: "+diskBad)})...)
	out = append(out, both(Fault{Name: "disk-hangs", Text: "disk hangs", Effect: HandOver, Fixed: true, Do: diskHangs})...)
	return append(out,
		Fault{Name: "disk-fails", Text: "leader: disk turns read-only", At: Leader, Effect: HandOver, Fixed: true, Do: diskFails, Check: logs(diskBad, "read-only")},
		Fault{Name: "memory", Text: "memory full for %v", At: Owner, Effect: Unnoticed, Hold: 5 * time.Second, Do: memoryFull, Check: memoryWasFull},
		Fault{Name: "oom", Text: "killed for want of memory", At: Owner, Effect: TakeOver, Hold: 3 * time.Second, Do: oomKilled},
	)
}

// Possible returns why a fault cannot be done in a cluster, or nil.
func (c *Cluster) Possible(f Fault) error {
	kind, _, _ := strings.Cut(f.Name, "-")
	switch {
	case kind == "disk" && !c.opt.Disks:
		return ErrNoDisks
	case (kind == "memory" || kind == "oom") && !c.opt.Memory:
		return ErrNoMemoryGroups
	case kind == "wall" && runtime.GOARCH != "amd64":
		return ErrNoWallStep
	case kind == "partition" && c.Inside == nil:
		return errors.New("the cluster has no host inside")
	}
	return nil
}

func diskFull(ctx context.Context, k *Case) (func() error, error) {
	if err := k.Node.disk.Fill(); err != nil {
		return nil, err
	}
	return k.Node.disk.Empty, k.leadsElsewhere(ctx)
}

// diskBad is what a node says whose disk is full, or failed.
const diskBad = "the disk under data_dir does not take writes"

// logs returns a check that waits until the node has logged all of these words.
func logs(words ...string) func(context.Context, *Case) error {
	return func(ctx context.Context, k *Case) error {
		for deadline := Now().Add(eventually.More); ; {
			said, err := k.logged(k.Node)
			said = said[max(0, strings.LastIndex(said, `level=ERROR msg="`+words[0])):] // it may have begun again since it was over
			lacks := slices.IndexFunc(words, func(w string) bool { return !strings.Contains(said, w) })
			if err != nil || lacks < 0 {
				return err
			}
			if err := Sleep(ctx, pollEvery); err != nil || Now() > deadline {
				return errors.Join(err, fmt.Errorf("%s has not logged %q", k.Node.Name, words[lacks]))
			}
		}
	}
}

func diskFails(ctx context.Context, k *Case) (func() error, error) {
	if err := k.Node.disk.Fail(); err != nil {
		return nil, err
	}
	return func() error { return errors.Join(k.Node.proc.Kill(), k.Node.disk.Replace(), k.Node.Start()) }, k.leadsElsewhere(ctx)
}

func diskHangs(ctx context.Context, k *Case) (func() error, error) {
	if err := k.Node.disk.Hang(); err != nil {
		return nil, err
	}
	return k.Node.disk.Thaw, k.leadsElsewhere(ctx)
}

// leadsElsewhere has the cluster commit things, which a leader with a bad disk cannot,
// until another node leads.
func (k *Case) leadsElsewhere(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, eventually.More)
	defer cancel()
	var last error // what the last move said
	var wg sync.WaitGroup
	wg.Go(func() { last = k.keepMoving(ctx) })
	for ctx.Err() == nil {
		s, err := k.Peer.Look(ctx)
		if err == nil && s.Leader != "" && s.Leader != k.Node.Name {
			cancel()
			wg.Wait()
			return nil
		}
		_ = Sleep(ctx, DefaultPeriod) // the loop ends with the context
	}
	wg.Wait()
	return fmt.Errorf("after %v %s still leads, with a disk that takes nothing; the last move said: %w", eventually.More, k.Node.Name, last)
}

// keepMoving moves the group between the other nodes. It returns what the last move said that came to an end.
func (k *Case) keepMoving(ctx context.Context) (last error) {
	to := [2]*Node{k.Peer, k.Cluster.third(k.Node, k.Peer)}
	for turn := 0; ; turn++ {
		// It is there already, or the leader can write nothing: either is expected.
		soon, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := k.Cluster.Move(soon, k.Peer, to[turn%2])
		cancel()
		// A move there and back within three of its questions looks to the judge like
		// two owners, see judge.go.
		if Sleep(ctx, 10*DefaultPeriod) != nil {
			return last
		}
		last = err
	}
}

// third returns a node that is neither.
func (c *Cluster) third(a, b *Node) *Node {
	for _, n := range c.Nodes {
		if n != a && n != b {
			return n
		}
	}
	return a
}

// room is what is left of a node's memory when it is squeezed.
const room = 32 << 20 // bytes

// memoryFull has the daemon share its memory with something that uses all that is left:
// whatever it asks for, the kernel has to find first.
func memoryFull(_ context.Context, k *Case) (func() error, error) {
	n, path := k.Node, filepath.Join(k.Cluster.Lab.dir, "long")
	if err := errors.Join(longFile(path, 4*room), n.memory.Leave(room)); err != nil {
		return nil, err
	}
	p, err := n.Host.Start(Command{Name: "reader", Args: reader(path), Memory: n.memory})
	if err != nil {
		return nil, err
	}
	return func() error { return errors.Join(p.Kill(), n.memory.Unlimit(), os.Remove(path)) }, nil
}

// memoryWasFull looks whether it was.
func memoryWasFull(_ context.Context, k *Case) error {
	const often = 100
	times, err := k.Node.memory.Full()
	if err == nil && times < often {
		err = fmt.Errorf("the memory of %s was full only %d times", k.Node.Name, times)
	}
	return err
}

// oomKilled takes all memory that the daemon's group may have, so that the kernel ends
// the daemon.
func oomKilled(_ context.Context, k *Case) (func() error, error) {
	const limit = 20 * time.Second
	n := k.Node
	if err := errors.Join(n.proc.dieFirst(), n.memory.Leave(room)); err != nil {
		return nil, err
	}
	p, err := n.Host.Start(Command{Name: "hog", Args: hog(), Memory: n.memory})
	if err != nil {
		return nil, err
	}
	err = n.proc.Wait(limit)
	if n.proc.Running() {
		return nil, errors.Join(fmt.Errorf("the kernel does not end it: %w", err), p.Kill())
	}
	return func() error { return errors.Join(n.memory.Unlimit(), n.Start()) }, p.Kill()
}
