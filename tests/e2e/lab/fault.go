package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/util/enum"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

// A Fault is an entry of the fault table. It describes a failure to inject into a node and how to
// undo it.
type Fault struct {
	Name          string // a single word, for journals and test names
	Description   string // human-readable; %v is replaced by Duration
	Target        Target
	Effect        Effect        // the worst permitted impact on the group
	Layer         Layer         // the part of the node or lab that is affected
	Duration      time.Duration // time between Inject and the undo
	FixedDuration bool          // set if changing Duration would make it a different fault
	InDemo        bool          // included in `make demo`

	// Inject injects the fault and returns a function that undoes it, even if the injection failed
	// partway. undo is nil if there is nothing to undo.
	Inject func(context.Context, *Injection) (undo func() error, err error)
	// Verify, if not nil, runs after recovery and checks that the fault really occurred and had the
	// expected effect.
	Verify func(context.Context, *Injection) error
	// During, if not nil, runs at the end of Duration, while the fault is still in effect. Its
	// error is returned after the fault has been undone.
	During func(context.Context, *Injection) error
}

// Title returns the fault's description with its duration filled in.
func (f Fault) Title() string {
	length := fmt.Sprintf("%d ms", f.Duration.Milliseconds())
	if f.Duration%time.Second == 0 {
		length = fmt.Sprintf("%d s", f.Duration/time.Second)
	}
	return strings.ReplaceAll(f.Description, "%v", length)
}

// WithDuration returns a copy of the fault that lasts for d, unless its duration is fixed.
func (f Fault) WithDuration(d time.Duration) Fault {
	if !f.FixedDuration {
		f.Duration = d
	}
	return f
}

// A Target selects the node that a fault is injected into.
type Target uint8

// The possible targets of a fault.
const (
	TargetOwner       Target = iota + 1 // the owner, whether or not it is the leader
	TargetOwnerLeader                   // an owner that is also the Raft leader
	TargetLeader                        // a Raft leader that is not the owner
)

// String returns the target's name for use in reports.
func (t Target) String() string { return enum.Name(t, "target", "owner", "owner and leader", "leader") }

// An Effect is the worst impact that a fault is permitted to have on the group.
type Effect uint8

// The possible effects of a fault.
const (
	NoOutage Effect = iota + 1 // the group is unaffected
	Handover                   // the owner hands the group over gracefully
	Takeover                   // the owner is lost and another node takes over
	// Like Takeover, but the owner must first report that it reaches no other node.
	LateTakeover
	UnboundedOutage // the VIPs may be down for as long as the fault lasts
)

// String returns the effect's name for use in reports.
func (e Effect) String() string {
	return enum.Name(e, "effect", "no outage", "handover", "takeover", "late takeover", "unbounded outage")
}

// MaxOutage returns the longest outage that the design permits for this effect, or 0 if there is no
// limit.
func (e Effect) MaxOutage(lease time.Duration) time.Duration {
	const work = 150 * time.Millisecond // for an election, a commit and the takeover
	switch e {
	case NoOutage, Handover:
		return 50 * time.Millisecond
	case Takeover:
		return lease + work
	case LateTakeover:
		return 2*lease + work
	}
	return 0
}

// A Layer is the part of a node, or of the lab, that a fault affects. Two concurrent faults in the
// same layer of the same node would undo each other.
type Layer uint8

// The layers. PairLayer and those after it apply to the whole lab.
const (
	ProcessLayer Layer = iota + 1
	LinkLayer
	CommandLayer // operator commands
	PairLayer
	PartitionLayer
	LoadLayer
)

// String returns the layer's name.
func (l Layer) String() string {
	return enum.Name(l, "layer", "process", "link", "command", "pair", "partition", "load")
}

// IsLabWide reports whether a lab can have only one fault of this layer at a time, regardless of
// the target node.
func (l Layer) IsLabWide() bool { return l >= PairLayer }

// An Injection is one execution of a fault.
type Injection struct {
	Cluster *Cluster
	Node    *Node // the target of the fault
	Peer    *Node // another node; if possible neither owner nor leader

	logOffsets map[*Node]int // size of each node's log at the start
}

// NewInjection prepares to inject a fault into node.
func (c *Cluster) NewInjection(node, peer *Node) (*Injection, error) {
	inj := &Injection{Cluster: c, Node: node, Peer: peer, logOffsets: map[*Node]int{}}
	for _, n := range c.Nodes {
		b, err := os.ReadFile(n.proc.Log)
		if err != nil {
			return nil, fmt.Errorf("read the log of %s: %w", n.Name, err)
		}
		inj.logOffsets[n] = len(b)
	}
	return inj, nil
}

// logSinceStart returns what n has logged since the injection was created.
func (inj *Injection) logSinceStart(n *Node) (string, error) {
	b, err := os.ReadFile(n.proc.Log)
	if err != nil {
		return "", fmt.Errorf("read the log of %s: %w", n.Name, err)
	}
	return string(b[inj.logOffsets[n]:]), nil
}

// A FaultResult is the outcome of running one fault.
type FaultResult struct {
	Fault      string        `json:"fault"`
	MaxOutage  time.Duration `json:"bound_ns"` // longest permitted outage; 0 if unlimited
	Node       string        `json:"node"`     // the target of the fault
	Owner      string        `json:"owner"`    // the owner before the fault
	Leader     string        `json:"leader"`   // the leader before the fault
	FinalOwner string        `json:"after"`    // the owner after recovery
	Injected   Instant       `json:"injected"`
	// When the fault was undone; 0 if there was nothing to undo.
	Restored Instant `json:"restored"`
	Verdict  Verdict `json:"verdict"`
}

// Outage returns the longest time without a reply to ARP or to neighbour discovery.
func (r FaultResult) Outage() time.Duration { return max(r.Verdict.Outage, r.Verdict.Outage6) }

// IsWithinBound reports whether the outage stayed within MaxOutage in both address families.
func (r FaultResult) IsWithinBound() bool { return r.MaxOutage == 0 || r.Outage() <= r.MaxOutage }

// maxProbeGap is the longest pause between a probe's requests that still allows an outage to be
// measured.
const maxProbeGap = 50 * time.Millisecond

// IsUnreliable reports whether the probe itself paused for so long that the measured outage may be
// due to the test machine rather than the cluster. Any overlap of two owners in the result is still
// valid.
func (r FaultResult) IsUnreliable() bool { return r.Verdict.ProbeGap > maxProbeGap }

// ArrangeOwner moves the group until its owner is the Raft leader or, if ownerIsLeader is false,
// until it is not.
func (c *Cluster) ArrangeOwner(ctx context.Context, ownerIsLeader bool) error {
	const tries = 5
	for range tries {
		if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
			return err
		}
		owner, leader, err := c.waitForAgreement(ctx)
		if err != nil {
			return err
		}
		if (owner == leader) == ownerIsLeader {
			return nil
		}
		to := leader
		if !ownerIsLeader {
			to = c.OtherNode(leader)
		}
		if err := c.Move(ctx, owner, to); err != nil {
			// The target may be in a back-off period, which a restart clears.
			c.Lab.recordRetriedMove(err)
			if rerr := errors.Join(to.proc.Stop(stopTimeout), to.Start()); rerr != nil {
				return errors.Join(err, rerr)
			}
		}
	}
	return fmt.Errorf("after %d moves, the owner being the Raft leader is still not %t",
		tries, ownerIsLeader)
}

// RunFault waits until the cluster is healthy, injects f into its target, undoes it, waits for
// recovery, and judges the whole period. With TargetOwner, the owner may or may not be the leader;
// use [Cluster.ArrangeOwner] to choose. On error, the result holds what was observed up to that
// point.
func (c *Cluster) RunFault(ctx context.Context, f Fault) (res FaultResult, err error) {
	res = FaultResult{Fault: f.Title(), MaxOutage: c.maxOutage(f.Effect)}
	inj, err := c.selectTarget(ctx, f, &res)
	if err != nil {
		return res, fmt.Errorf("before %q: %w", f.Title(), err)
	}
	res.Injected = Now()
	defer func() {
		// Start a few periods early, so that the window includes the last reply before the fault.
		v, jerr := c.Judge(res.Injected.Add(-4*DefaultPeriod), Now())
		res.Verdict = v
		err = errors.Join(err, jerr)
		if n := len(v.Owners); n > 0 {
			res.FinalOwner = v.Owners[n-1]
		}
	}()
	undo, err := f.Inject(ctx, inj)
	if err != nil {
		if undo != nil {
			err = errors.Join(err, undo())
		}
		return res, fmt.Errorf("inject %q into %s: %w", f.Title(), inj.Node.Name, err)
	}
	if err := Sleep(ctx, f.Duration); err != nil {
		return res, err
	}
	var duringErr error
	if f.During != nil {
		duringErr = f.During(ctx, inj)
	}
	if undo != nil {
		res.Restored = Now()
		if err := undo(); err != nil {
			return res, fmt.Errorf("undo %q at %s: %w", f.Title(), inj.Node.Name, err)
		}
	}
	if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
		return res, fmt.Errorf("after %q: %w", f.Title(), err)
	}
	if f.Verify != nil {
		if err := f.Verify(ctx, inj); err != nil {
			return res, fmt.Errorf("verify %q at %s: %w", f.Title(), inj.Node.Name, err)
		}
	}
	return res, duringErr
}

// selectTarget waits until the cluster is healthy and selects the node to inject f into. If the
// target requires the owner to be the leader, or not to be, selectTarget moves the group
// accordingly.
func (c *Cluster) selectTarget(ctx context.Context, f Fault, res *FaultResult) (*Injection, error) {
	if err := c.WaitHealthy(ctx, eventually.Slack); err != nil {
		return nil, err
	}
	owner, leader, err := c.waitForAgreement(ctx)
	for err == nil && (f.Target == TargetLeader && owner == leader ||
		f.Target == TargetOwnerLeader && owner != leader) {
		if err = c.ArrangeOwner(ctx, f.Target == TargetOwnerLeader); err == nil {
			owner, leader, err = c.waitForAgreement(ctx)
		}
	}
	if err != nil {
		return nil, err
	}
	res.Owner = owner.Name
	res.Leader = leader.Name
	node := owner
	if f.Target == TargetLeader {
		node = leader
	}
	res.Node = node.Name
	peer := c.OtherNode(owner)
	if peer == leader {
		peer = c.OtherNode(leader)
	}
	if peer == owner { // the cluster has only two nodes
		peer = leader
	}
	return c.NewInjection(node, peer)
}

// lifetimeGrace is the grace period that a node with `fence: lifetime` declares to the voters.
const lifetimeGrace = 1500 * time.Millisecond

// maxOutage returns the longest outage that effect e may cause in this cluster.
func (c *Cluster) maxOutage(e Effect) time.Duration {
	if c.opt.Fence == "lifetime" && e == Takeover {
		// See WorstFailover in docs/maintainers/lease.md, section 4.
		return (c.opt.Lease+lifetimeGrace)*101/100 + 600*time.Millisecond
	}
	return e.MaxOutage(c.opt.Lease)
}
