package lab

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/testutil/eventually"
)

const (
	stopTimeout       = 15 * time.Second
	moveRetryTimeout  = 3 * time.Second       // how long to retry a rejected move
	quickRestartDelay = 20 * time.Millisecond // much shorter than a lease
	wallClockStep     = 400 * 24 * time.Hour  // large enough to break any logic based on wall time
)

// An injectFunc is the type of Fault.Inject.
type injectFunc = func(context.Context, *Injection) (func() error, error)

// DemoFaults returns the faults that the demo shows, which are the first entries of [FaultTable].
func DemoFaults() (out []Fault) {
	for _, f := range FaultTable() {
		if f.InDemo {
			out = append(out, f)
		}
	}
	return out
}

// FaultByName returns the entry of [FaultTable] with the given name.
func FaultByName(name string) (Fault, bool) {
	table := FaultTable()
	i := slices.IndexFunc(table, func(f Fault) bool { return f.Name == name })
	if i < 0 {
		return Fault{}, false
	}
	return table[i], true
}

// FaultTable returns all faults that need no disks or memory cgroups; see [ResourceFaults] for
// those that do. The partition fault requires ClusterOptions.InsideProbe, because only the inside
// probe can observe an owner that is partitioned together with its clients.
func FaultTable() []Fault {
	return slices.Concat(
		processFaults(), linkFaults(), commandFaults(), pairFaults(), leaderFaults(), clockFaults(), LoadFaults(),
	)
}

func processFaults() []Fault {
	return []Fault{
		{
			Name:        "kill",
			Description: "kill -9",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       ProcessLayer,
			Duration:    3 * time.Second,
			InDemo:      true,
			Inject:      killNode,
		},
		{
			Name:        "freeze",
			Description: "frozen %v, thawed",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       ProcessLayer,
			Duration:    5 * time.Second,
			InDemo:      true,
			Inject:      freezeNode,
		},
		{
			Name:        "cut",
			Description: "cut %v, mended",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       LinkLayer,
			Duration:    5 * time.Second,
			InDemo:      true,
			Inject:      injectOnLink((*Host).Isolate, (*Host).ClearLoss),
		},
		{
			Name:        "pull",
			Description: "cable out %v, in",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       LinkLayer,
			Duration:    5 * time.Second,
			InDemo:      true,
			Inject:      injectOnLink((*Host).Unplug, (*Host).Replug),
		},
		{
			Name:        "stop",
			Description: "clean stop, restart",
			Target:      TargetOwner,
			Effect:      Handover,
			Layer:       ProcessLayer,
			Duration:    3 * time.Second,
			InDemo:      true,
			Inject:      stopNode,
		},
		{
			Name:        "move",
			Description: "planned move",
			Target:      TargetOwner,
			Effect:      Handover,
			Layer:       CommandLayer,
			Duration:    2 * time.Second,
			InDemo:      true,
			Inject:      moveToPeer,
		},
		{
			Name:          "kill-start",
			Description:   "kill -9, restarted within the lease",
			Target:        TargetOwner,
			Effect:        Takeover,
			Duration:      quickRestartDelay,
			FixedDuration: true,
			Inject:        killNode,
		},
		{
			Name:          "stop-start",
			Description:   "clean stop, restarted immediately",
			Target:        TargetOwner,
			Effect:        Handover,
			FixedDuration: true,
			Inject:        stopNode,
		},
		{
			Name:        "kill-all",
			Description: "all nodes killed, restarted after %v",
			Target:      TargetOwner,
			Effect:      UnboundedOutage,
			Duration:    3 * time.Second,
			Inject:      killAllNodes,
		},
		{
			Name:        "two-killed",
			Description: "the owner and a peer killed, restarted after %v",
			Target:      TargetOwner,
			Effect:      UnboundedOutage,
			Duration:    5 * time.Second,
			Inject:      killNodeAndPeer,
		},
	}
}

func linkFaults() []Fault {
	dropInbound := func(h *Host) error { return h.IsolateOneWay(Inbound) }
	dropOutbound := func(h *Host) error { return h.IsolateOneWay(Outbound) }
	lossy := func(h *Host) error { return h.SetLoss(30) }
	return []Fault{
		{
			Name:        "partition",
			Description: "partitioned %v with a client, healed",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       PartitionLayer,
			Duration:    5 * time.Second,
			Inject:      partitionNode,
		},
		{
			Name:        "deaf",
			Description: "inbound frames dropped for %v",
			Target:      TargetOwner,
			Effect:      LateTakeover,
			Layer:       LinkLayer,
			Duration:    5 * time.Second,
			Inject:      injectOnLink(dropInbound, (*Host).ClearLoss),
		},
		{
			Name:        "mute",
			Description: "outbound frames dropped for %v",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       LinkLayer,
			Duration:    5 * time.Second,
			Inject:      injectOnLink(dropOutbound, (*Host).ClearLoss),
		},
		{
			Name:          "flap",
			Description:   "cable unplugged 8 times for 60 ms",
			Target:        TargetOwner,
			Effect:        LateTakeover,
			Layer:         LinkLayer,
			FixedDuration: true,
			Inject:        flapLink,
		},
		{
			Name:        "lossy",
			Description: "30 % of frames lost each way for %v",
			Target:      TargetOwner,
			Effect:      UnboundedOutage,
			Layer:       LinkLayer,
			Duration:    5 * time.Second,
			Inject:      injectOnLink(lossy, (*Host).ClearLoss),
		},
	}
}

func commandFaults() []Fault {
	return []Fault{
		{
			Name:        "release",
			Description: "manual release",
			Target:      TargetOwner,
			Effect:      Takeover,
			Layer:       CommandLayer,
			Inject:      releaseManually,
		},
		{
			Name:        "release-frozen",
			Description: "manual release while frozen",
			Target:      TargetOwner,
			Effect:      Takeover,
			Duration:    500 * time.Millisecond,
			Inject:      releaseWhileFrozen,
		},
	}
}

func pairFaults() []Fault {
	return []Fault{
		{
			Name:        "pair",
			Description: "partitioned from one peer for %v",
			Target:      TargetOwner,
			Effect:      NoOutage,
			Layer:       PairLayer,
			Duration:    5 * time.Second,
			Inject:      blockPair(true, true),
		},
		{
			Name:        "pair-from",
			Description: "frames to one peer dropped for %v",
			Target:      TargetOwner,
			Effect:      NoOutage,
			Layer:       PairLayer,
			Duration:    5 * time.Second,
			Inject:      blockPair(true, false),
		},
		{
			Name:        "pair-to",
			Description: "frames from one peer dropped for %v",
			Target:      TargetOwner,
			Effect:      NoOutage,
			Layer:       PairLayer,
			Duration:    5 * time.Second,
			Inject:      blockPair(false, true),
		},
	}
}

// leaderFaults returns the faults that target a leader that is not the owner.
func leaderFaults() (out []Fault) {
	for _, f := range append(processFaults()[:4], linkFaults()[1:3]...) {
		f.Name = "leader-" + f.Name
		f.Description = "leader: " + f.Description
		f.Target = TargetLeader
		f.Effect = NoOutage
		f.Layer = 0
		f.InDemo = false
		out = append(out, f)
	}
	return out
}

func clockFaults() []Fault {
	return []Fault{
		{
			Name:        "wall-step",
			Description: "wall clock stepped 400 days ahead for %v, then back",
			Target:      TargetOwner,
			Effect:      NoOutage,
			Layer:       ProcessLayer,
			Duration:    5 * time.Second,
			Inject:      stepNodeClock,
		},
		{
			Name:        "wall-kill",
			Description: "wall clocks stepped 400 days ahead or back on all nodes; kill -9",
			Target:      TargetOwner,
			Effect:      Takeover,
			Duration:    3 * time.Second,
			Inject:      stepClocksAndKill,
			Verify:      verifyClockStepLogged,
		},
	}
}

// LoadFaults returns the entries of [FaultTable] that saturate the machine's CPUs.
func LoadFaults() []Fault {
	return []Fault{
		{
			Name:        "starve",
			Description: "two busy loops per CPU for %v",
			Target:      TargetOwner,
			Effect:      NoOutage,
			Layer:       LoadLayer,
			Duration:    5 * time.Second,
			Inject:      injectCPULoad,
		},
		{
			Name:        "starve-kill",
			Description: "CPU load and kill -9",
			Target:      TargetOwner,
			Effect:      Takeover,
			Duration:    3 * time.Second,
			Inject:      underCPULoad(killNode),
		},
		{
			Name:        "starve-cut",
			Description: "CPU load and isolated for %v",
			Target:      TargetOwner,
			Effect:      Takeover,
			Duration:    5 * time.Second,
			Inject:      underCPULoad(injectOnLink((*Host).Isolate, (*Host).ClearLoss)),
		},
	}
}

func killNode(_ context.Context, inj *Injection) (func() error, error) {
	return inj.Node.Start, inj.Node.proc.Kill()
}

func freezeNode(_ context.Context, inj *Injection) (func() error, error) {
	p := inj.Node.proc
	return p.Thaw, p.Freeze()
}

func stopNode(_ context.Context, inj *Injection) (func() error, error) {
	return inj.Node.Start, inj.Node.proc.Stop(stopTimeout)
}

// moveToPeer moves the group to the peer. It retries, because a peer that has just restarted is
// rejected until all nodes have learned of the restart.
func moveToPeer(ctx context.Context, inj *Injection) (func() error, error) {
	deadline := Now().Add(moveRetryTimeout)
	for {
		err := inj.Cluster.Move(ctx, inj.Node, inj.Peer)
		if err == nil || Now() > deadline {
			return nil, err
		}
		inj.Cluster.Lab.recordRetriedMove(err)
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return nil, errors.Join(serr, err)
		}
	}
}

func killAllNodes(_ context.Context, inj *Injection) (func() error, error) {
	errs := make([]error, len(inj.Cluster.Nodes))
	var wg sync.WaitGroup
	for i, n := range inj.Cluster.Nodes {
		wg.Go(func() { errs[i] = n.proc.Kill() })
	}
	wg.Wait()
	return func() error {
		var errs []error
		for _, n := range inj.Cluster.Nodes {
			errs = append(errs, n.Start())
		}
		return errors.Join(errs...)
	}, errors.Join(errs...)
}

// killNodeAndPeer kills two nodes, which leaves a three-node cluster without a majority.
func killNodeAndPeer(_ context.Context, inj *Injection) (func() error, error) {
	start := func() error { return errors.Join(inj.Node.Start(), inj.Peer.Start()) }
	return start, errors.Join(inj.Node.proc.Kill(), inj.Peer.proc.Kill())
}

// injectOnLink returns an injectFunc that applies do to the target's host and reverts it with undo.
func injectOnLink(do, undo func(*Host) error) injectFunc {
	return func(_ context.Context, inj *Injection) (func() error, error) {
		return func() error { return undo(inj.Node.Host) }, do(inj.Node.Host)
	}
}

func partitionNode(_ context.Context, inj *Injection) (func() error, error) {
	l := inj.Cluster.Lab
	return l.Heal, l.Partition(inj.Node.Host, inj.Cluster.Inside)
}

func flapLink(ctx context.Context, inj *Injection) (func() error, error) {
	const times, length = 8, 60 * time.Millisecond
	h := inj.Node.Host
	for range times {
		err := h.Unplug()
		if err == nil {
			err = Sleep(ctx, length)
		}
		if err := errors.Join(err, h.Replug()); err != nil {
			return nil, err
		}
		if err := Sleep(ctx, length); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// releaseManually runs `quorate release` on the target and expects it to succeed. It retries while
// the daemon does not respond, because the command cannot tell a stalled daemon from a frozen one.
func releaseManually(ctx context.Context, inj *Injection) (func() error, error) {
	for deadline := Now().Add(eventually.Slack); ; {
		_, err := inj.runRelease(ctx)
		if err == nil || !strings.Contains(err.Error(), "does not respond") || Now() > deadline {
			return nil, err
		}
		inj.Cluster.Lab.recordRetry(err)
		if serr := Sleep(ctx, pollInterval); serr != nil {
			return nil, errors.Join(serr, err)
		}
	}
}

// releaseWhileFrozen runs `quorate release` while the daemon is frozen. The command must refuse to
// act and must leave the daemon's fence untouched.
func releaseWhileFrozen(ctx context.Context, inj *Injection) (func() error, error) {
	p := inj.Node.proc
	if err := p.Freeze(); err != nil {
		return nil, err
	}
	out, err := inj.runRelease(ctx)
	if err == nil {
		return p.Thaw, fmt.Errorf("quorate release succeeded while the daemon is frozen, want a refusal: %s", out)
	}
	if !strings.Contains(err.Error(), "does not respond") {
		return p.Thaw, fmt.Errorf("quorate release failed without saying that the daemon does not respond: %w", err)
	}
	return p.Thaw, nil
}

// runRelease runs `quorate release` on the target's host.
func (inj *Injection) runRelease(ctx context.Context) ([]byte, error) {
	return RunCLIOn(ctx, inj.Node.Host, inj.Node.Binary, "release", "--config", inj.Node.Config)
}

// blockPair returns an injectFunc that drops the frames from the target to its peer, from the peer
// to the target, or both.
func blockPair(toPeer, fromPeer bool) injectFunc {
	return func(_ context.Context, inj *Injection) (func() error, error) {
		var pairs [][2]*Host
		if toPeer {
			pairs = append(pairs, [2]*Host{inj.Node.Host, inj.Peer.Host})
		}
		if fromPeer {
			pairs = append(pairs, [2]*Host{inj.Peer.Host, inj.Node.Host})
		}
		each := func(f func(a, b *Host) error) error {
			var errs []error
			for _, p := range pairs {
				errs = append(errs, f(p[0], p[1]))
			}
			return errors.Join(errs...)
		}
		l := inj.Cluster.Lab
		return func() error { return each(l.Unblock) }, each(l.Block)
	}
}

func stepNodeClock(_ context.Context, inj *Injection) (func() error, error) {
	p := inj.Node.proc
	return func() error { return p.StepWallClock(-wallClockStep) }, p.StepWallClock(wallClockStep)
}

// stepClocksAndKill steps the wall clocks of the owner and the other nodes, one back and the rest
// forward, and then kills the owner. The failover is thus decided by nodes that disagree about the
// date.
func stepClocksAndKill(ctx context.Context, inj *Injection) (func() error, error) {
	step := -wallClockStep
	for _, n := range inj.Cluster.Nodes {
		if n == inj.Node {
			continue
		}
		if err := n.proc.StepWallClock(step); err != nil {
			return nil, err
		}
		step = wallClockStep
	}
	if err := inj.Node.proc.StepWallClock(wallClockStep); err != nil {
		return nil, err
	}
	restart, err := killNode(ctx, inj)
	return func() error { // each step is undone by an opposite step
		errs := []error{restart()}
		step := wallClockStep
		for _, n := range inj.Cluster.Nodes {
			if n != inj.Node {
				errs = append(errs, n.proc.StepWallClock(step))
				step = -step
			}
		}
		return errors.Join(errs...)
	}, err
}

// verifyClockStepLogged checks that the daemons saw the stepped clock, using the timestamps at the
// start of their log lines.
func verifyClockStepLogged(_ context.Context, inj *Injection) error {
	ahead := "time=" + time.Now().Add(wallClockStep).Format("2006-01-")
	back := "time=" + time.Now().Add(-wallClockStep).Format("2006-01-")
	var all strings.Builder
	for _, n := range inj.Cluster.Nodes {
		text, err := inj.logSinceStart(n)
		if err != nil {
			return err
		}
		all.WriteString(text)
	}
	// One match is enough, because a follower may have had nothing to log.
	if !strings.Contains(all.String(), ahead) && !strings.Contains(all.String(), back) {
		return fmt.Errorf("no log line contains %q or %q, want the daemons to see the stepped clock; logs:\n%s",
			ahead, back, all.String())
	}
	return nil
}

func injectCPULoad(_ context.Context, inj *Injection) (func() error, error) {
	ld, err := inj.Cluster.Lab.StartCPULoad()
	if err != nil {
		return nil, err
	}
	return ld.Stop, nil
}

// underCPULoad returns an injectFunc that starts a CPU load, waits briefly, and then calls inject.
func underCPULoad(inject injectFunc) injectFunc {
	return func(ctx context.Context, inj *Injection) (func() error, error) {
		stopLoad, err := injectCPULoad(ctx, inj)
		if err != nil {
			return nil, err
		}
		err = Sleep(ctx, 300*time.Millisecond)
		if err != nil {
			return nil, errors.Join(err, stopLoad())
		}
		undo, err := inject(ctx, inj)
		return func() error { return errors.Join(undo(), stopLoad()) }, err
	}
}
