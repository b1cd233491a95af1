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

// ResourceFaults returns the faults that deprive a node of its disk or of memory. They require a
// cluster with ClusterOptions.Disks or ClusterOptions.MemoryCgroups, respectively.
func ResourceFaults() []Fault {
	both := func(f Fault) []Fault {
		onLeader := f
		onOwner := f
		onLeader.Name = f.Name + "-leader"
		onLeader.Description = "leader: " + f.Description
		onLeader.Target = TargetLeader
		onOwner.Target = TargetOwnerLeader
		return []Fault{onLeader, onOwner}
	}
	var out []Fault
	out = append(out, both(Fault{
		Name:          "disk-full",
		Description:   "disk full",
		Effect:        Handover,
		FixedDuration: true,
		Inject:        fillDisk,
		Verify:        expectLogged(diskErrorMessage, "resolved: "+diskErrorMessage),
	})...)
	out = append(out, both(Fault{
		Name:          "disk-hangs",
		Description:   "disk hangs",
		Effect:        Handover,
		FixedDuration: true,
		Inject:        freezeDisk,
	})...)
	return append(out,
		Fault{
			Name:          "disk-fails",
			Description:   "leader: disk turns read-only",
			Target:        TargetLeader,
			Effect:        Handover,
			FixedDuration: true,
			Inject:        failDisk,
			Verify:        expectLogged(diskErrorMessage, "read-only"),
		},
		Fault{
			Name:        "memory",
			Description: "memory full for %v",
			Target:      TargetOwner,
			Effect:      NoOutage,
			Duration:    5 * time.Second,
			Inject:      exhaustMemory,
			Verify:      verifyMemoryLimitHit,
		},
		Fault{
			Name:        "oom",
			Description: "killed by the OOM killer",
			Target:      TargetOwner,
			Effect:      Takeover,
			Duration:    3 * time.Second,
			Inject:      oomKillNode,
		},
	)
}

// CheckSupported returns an error if f cannot be injected into this cluster.
func (c *Cluster) CheckSupported(f Fault) error {
	kind, _, _ := strings.Cut(f.Name, "-")
	switch {
	case kind == "disk" && !c.opt.Disks:
		return ErrNoDisks
	case (kind == "memory" || kind == "oom") && !c.opt.MemoryCgroups:
		return ErrNoMemoryCgroups
	case kind == "wall" && runtime.GOARCH != "amd64":
		return ErrNoClockStep
	case kind == "partition" && c.Inside == nil:
		return errors.New("the partition fault requires ClusterOptions.InsideProbe")
	}
	return nil
}

func fillDisk(ctx context.Context, inj *Injection) (func() error, error) {
	if err := inj.Node.Disk.Fill(); err != nil {
		return nil, err
	}
	return inj.Node.Disk.Unfill, inj.waitForOtherLeader(ctx, diskErrorMessage)
}

// diskErrorMessage is the message that a node logs when its disk is full or has failed.
const diskErrorMessage = "cannot write to the disk that holds data_dir"

// expectLogged returns a Fault.Verify function that waits until the target node has logged all the
// given strings.
func expectLogged(words ...string) func(context.Context, *Injection) error {
	return func(ctx context.Context, inj *Injection) error {
		for deadline := Now().Add(eventually.Slack); ; {
			logText, err := inj.logSinceStart(inj.Node)
			// Start at the latest error, because the problem may have recurred after it cleared.
			logText = logText[max(0, strings.LastIndex(logText, `level=ERROR msg="`+words[0])):]
			missing := slices.IndexFunc(words, func(w string) bool { return !strings.Contains(logText, w) })
			if err != nil || missing < 0 {
				return err
			}
			if err := Sleep(ctx, pollInterval); err != nil || Now() > deadline {
				return errors.Join(err, fmt.Errorf("%s has not logged %q", inj.Node.Name, words[missing]))
			}
		}
	}
}

func failDisk(ctx context.Context, inj *Injection) (func() error, error) {
	if err := inj.Node.Disk.FailReadOnly(); err != nil {
		return nil, err
	}
	undo := func() error { return errors.Join(inj.Node.proc.Kill(), inj.Node.Disk.Replace(), inj.Node.Start()) }
	return undo, inj.waitForOtherLeader(ctx, diskErrorMessage)
}

func freezeDisk(ctx context.Context, inj *Injection) (func() error, error) {
	if err := inj.Node.Disk.Freeze(); err != nil {
		return nil, err
	}
	return inj.Node.Disk.Thaw, inj.waitForOtherLeader(ctx, "")
}

// waitForOtherLeader generates Raft commits, which a leader with a faulty disk cannot write, until
// another node is leader and the target has logged wantLog. The new leader alone proves nothing,
// because a stall can also cause an election.
func (inj *Injection) waitForOtherLeader(ctx context.Context, wantLog string) error {
	ctx, cancel := context.WithTimeout(ctx, eventually.Slack)
	defer cancel()
	var last error // result of the last move
	var wg sync.WaitGroup
	wg.Go(func() { last = inj.moveRepeatedly(ctx) })
	for ctx.Err() == nil {
		s, err := inj.Peer.APIStatus(ctx)
		logText, logErr := inj.logSinceStart(inj.Node)
		hasOtherLeader := err == nil && s.Leader != "" && s.Leader != inj.Node.Name
		if hasOtherLeader && logErr == nil && strings.Contains(logText, wantLog) {
			cancel()
			wg.Wait()
			return nil
		}
		_ = Sleep(ctx, 4*DefaultPeriod) // the loop condition handles cancellation
	}
	wg.Wait()
	return fmt.Errorf("after %v, %s is still the leader or has not logged its disk error; the last move returned: %w",
		eventually.Slack, inj.Node.Name, last)
}

// moveRepeatedly moves the group back and forth between the two other nodes until ctx is cancelled.
// It returns the result of the last completed move.
func (inj *Injection) moveRepeatedly(ctx context.Context) (last error) {
	to := [2]*Node{inj.Peer, inj.Cluster.ThirdNode(inj.Node, inj.Peer)}
	for turn := 0; ; turn++ {
		// Errors are expected: the group may be on the target already, or the leader cannot write.
		moveCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
		err := inj.Peer.moveOnce(moveCtx, to[turn%2])
		cancel()
		// Pause, because a move and its reversal within three probe periods would be reported as
		// two owners. See judge.go.
		if Sleep(ctx, 10*DefaultPeriod) != nil {
			return last
		}
		last = err
	}
}

// ThirdNode returns a node other than a and b, or a if there is none.
func (c *Cluster) ThirdNode(a, b *Node) *Node {
	for _, n := range c.Nodes {
		if n != a && n != b {
			return n
		}
	}
	return a
}

// memoryHeadroom is the memory that remains available to a node during a memory fault.
const memoryHeadroom = 32 << 20 // bytes

// exhaustMemory starts a process in the daemon's cgroup that fills all remaining memory with page
// cache, so that the kernel must reclaim memory for each allocation of the daemon.
func exhaustMemory(ctx context.Context, inj *Injection) (func() error, error) {
	n := inj.Node
	// The lab's directory may be a tmpfs, whose pages the kernel cannot evict.
	path := filepath.Join(os.TempDir(), inj.Cluster.Lab.id+"-uncached")
	err := errors.Join(createUncachedFile(path, 4*memoryHeadroom), n.memory.LimitHeadroom(memoryHeadroom))
	if err != nil {
		return nil, err
	}
	p, err := n.Host.Start(Command{Name: "reader", Args: rereadCommand(path), Memory: n.memory})
	if err != nil {
		return nil, err
	}
	undo := func() error { return errors.Join(p.Kill(), n.memory.RemoveLimit(), os.Remove(path)) }
	// The fault begins only when the reader has had enough CPU time to fill the memory.
	for deadline := Now().Add(eventually.Slack); verifyMemoryLimitHit(ctx, inj) != nil && Now() < deadline; {
		if err := Sleep(ctx, pollInterval); err != nil {
			return undo, err
		}
	}
	return undo, nil
}

// verifyMemoryLimitHit checks that the node's cgroup reached its memory limit many times.
func verifyMemoryLimitHit(_ context.Context, inj *Injection) error {
	const minHits = 100
	times, err := inj.Node.memory.LimitHits()
	if err == nil && times < minHits {
		err = fmt.Errorf("the cgroup of %s reached its memory limit %d times, want at least %d",
			inj.Node.Name, times, minHits)
	}
	return err
}

// oomKillNode exhausts the memory of the daemon's cgroup, so that the OOM killer kills the daemon.
func oomKillNode(_ context.Context, inj *Injection) (func() error, error) {
	const limit = 20 * time.Second
	n := inj.Node
	if err := errors.Join(n.proc.preferForOOMKill(), n.memory.LimitHeadroom(memoryHeadroom)); err != nil {
		return nil, err
	}
	p, err := n.Host.Start(Command{Name: "hog", Args: memoryHogCommand(), Memory: n.memory})
	if err != nil {
		return nil, err
	}
	err = n.proc.Wait(limit)
	if n.proc.Running() {
		return nil, errors.Join(fmt.Errorf("the OOM killer did not kill the daemon: %w", err), p.Kill())
	}
	return func() error { return errors.Join(n.memory.RemoveLimit(), n.Start()) }, p.Kill()
}
