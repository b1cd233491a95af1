package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	// roundLength is how long a cluster is used before a new one is formed. This bounds the memory
	// that the observers' traces use.
	roundLength = 10 * time.Minute
	// recoveryTimeout is how long a cluster may take to become healthy after all faults are undone.
	recoveryTimeout = 60 * time.Second
	// faultAftermath is how long after its end a fault can still explain a failover.
	faultAftermath = 2 * time.Second
	// advertInterval is long enough that the neighboring keepalived does not take over, as it
	// legitimately would, while faults leave the cluster without a quorum. See explainsTakeover for
	// the exception.
	advertInterval = 10 * time.Second
	// maxPreemptionOverlap is how long keepalived may take to drop the VIPs after the cluster's first
	// advert. It is far below advertInterval, so a second advert would come too late.
	maxPreemptionOverlap = time.Second
	// checkInterval is the time between checks for violations during a phase.
	checkInterval = 2 * time.Second
)

// A soak holds the state of a run.
type soak struct {
	opt     options
	journal *journal
	stats   *stats

	lab     *lab.Lab
	cluster *lab.Cluster

	mu            sync.Mutex
	claims        map[claim]bool
	faultSpans    []lab.Span // when the faults of the last chaos phase were active
	carrierLosses []lab.Span // those of faultSpans in which a node lost its carrier
	handoverMu    sync.Mutex // serializes handovers; see inject
}

// A claim reserves a layer of one node, or of the whole lab, for one fault.
type claim struct {
	layer lab.Layer
	node  string // empty for a lab-wide layer
}

func newSoak(opt options) (*soak, error) {
	debug.SetMemoryLimit(memoryLimit)
	if _, err := lab.CleanUpStale(); err != nil {
		return nil, err
	}
	j, err := newJournal(opt.out)
	if err != nil {
		return nil, err
	}
	return &soak{opt: opt, journal: j, stats: newStats(), claims: map[claim]bool{}}, nil
}

// run runs rounds until the time is up or an error occurs.
func (s *soak) run(ctx context.Context) error {
	s.journal.add(entry{What: "start", Detail: map[string]any{
		"seed":   s.opt.seed,
		"from":   s.opt.from,
		"nodes":  s.opt.nodes,
		"lease":  s.opt.lease.String(),
		"renew":  s.opt.renew.String(),
		"nice":   s.opt.nice,
		"groups": s.opt.groups,
		"binary": s.opt.binary,
	}})
	fmt.Printf("soak: seed %d, %d nodes with nice %d, %d groups, lease %v, for %v; journal in %s\n",
		s.opt.seed, s.opt.nodes, s.opt.nice, s.opt.groups, s.opt.lease, s.opt.duration, s.journal.dir)
	number := s.opt.from
	for {
		next, err := s.runRound(ctx, number)
		if err == nil && ctx.Err() != nil {
			err = errInterrupted
		}
		if err != nil || s.finished() {
			return err
		}
		number = next
	}
}

// finished reports whether both -duration and -starved have been reached.
func (s *soak) finished() bool {
	return lab.Now().Sub(s.journal.start) >= s.opt.duration && s.stats.starvedOnly >= s.opt.starved
}

// memoryLimit is the heap size at which the garbage collector runs even during a phase.
const memoryLimit = 1 << 30 // bytes

// runRound forms a cluster and runs phases on it. It returns the number of the next phase.
func (s *soak) runRound(ctx context.Context, number int) (next int, err error) {
	if s.lab, err = lab.New(lab.Options{}); err != nil {
		return number, err
	}
	defer func() {
		if err != nil && !errors.Is(err, errInterrupted) {
			err = errors.Join(err, s.saveEvidence(number))
		}
		err = errors.Join(err, s.lab.Close(), os.RemoveAll(s.lab.Dir()))
	}()
	s.cluster, err = lab.StartCluster(ctx, s.lab, lab.ClusterOptions{
		Binary:         s.opt.binary,
		Nodes:          s.opt.nodes,
		Lease:          s.opt.lease,
		Renew:          s.opt.renew,
		IPv6:           true,
		Keepalived:     true,
		InsideProbe:    true,
		AdvertInterval: advertInterval,
		Nice:           s.opt.nice,
		ExtraGroups:    extraGroups(s.opt.groups - 1),
	})
	if err != nil {
		return number, s.orInterrupted(ctx, err)
	}
	s.journal.add(entry{Phase: number, What: "formed"})
	debug.SetGCPercent(-1) // see runPhase; the lab restores the setting
	began := lab.Now()
	for ctx.Err() == nil && !s.finished() && lab.Now().Sub(began) < roundLength {
		if err := s.orInterrupted(ctx, s.runPhase(ctx, s.nextPhase(number))); err != nil {
			return number, err
		}
		number++
	}
	return number, nil
}

// extraGroups returns the configuration of n groups with one VIP each.
func extraGroups(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, "g%d:\n  addresses: [10.1.%d.%d/32]\n  interface: eth0\n", i, i/250, 1+i%250)
	}
	return b.String()
}

// orInterrupted returns errInterrupted if ctx is canceled and err is an error other than a
// violation. Otherwise it returns err.
func (s *soak) orInterrupted(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && !errors.Is(err, errViolation) {
		return errInterrupted
	}
	return err
}

// nextPhase returns the phase with the given number. Once -duration has elapsed, it returns only
// starved phases, to reach -starved.
func (s *soak) nextPhase(number int) phase {
	if lab.Now().Sub(s.journal.start) >= s.opt.duration {
		const longest = time.Minute
		return phase{Number: number, Kind: starved, Length: min(longest, s.opt.starved-s.stats.starvedOnly)}
	}
	return planPhase(s.opt.seed, number, s.opt.nodes)
}

// errViolation is wrapped by every error that reports a violated guarantee.
var errViolation = errors.New("guarantee violated")

// runPhase runs one phase, waits until the cluster is healthy, and evaluates the phase.
func (s *soak) runPhase(ctx context.Context, p phase) error {
	s.journal.add(entry{Phase: p.Number, What: "phase", Detail: p})
	// Collect garbage between phases. A collection stops the probes until every other thread has
	// been scheduled, which takes a long time under CPU starvation.
	runtime.GC()
	from := lab.Now()
	inner, cancel := context.WithCancelCause(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { s.watch(inner, cancel, from) })
	var err error
	switch p.Kind {
	case chaos:
		err = s.runChaos(inner, p)
	case starved:
		err = s.runStarved(inner, p, from)
	}
	if err == nil {
		if herr := s.cluster.WaitHealthy(inner, recoveryTimeout); herr != nil && inner.Err() == nil {
			err = fmt.Errorf("%w: the cluster did not recover after all faults were undone: %w", errViolation, herr)
		}
	}
	if err == nil {
		err = s.waitAllServed(inner)
	}
	if cause := context.Cause(inner); cause != nil && ctx.Err() == nil {
		err = errors.Join(cause, err) // watch detected the violation first
	}
	cancel(nil)
	watching.Wait()
	if jerr := s.evaluatePhase(p, from); !errors.Is(err, errViolation) {
		err = errors.Join(err, jerr)
	}
	return err
}

// waitAllServed waits until all groups are served, because WaitHealthy checks only one. Groups that
// lost their owner are reassigned in batches, and the next phase must not count those changes as
// its own.
func (s *soak) waitAllServed(ctx context.Context) error {
	for deadline := lab.Now().Add(recoveryTimeout); ; {
		unserved := 0
		for _, n := range s.cluster.Nodes {
			st, err := n.APIStatus(ctx)
			if err != nil {
				return s.orInterrupted(ctx, err)
			}
			for _, v := range st.VIPs {
				if !v.Open {
					unserved++
				}
			}
		}
		switch {
		case unserved == 0:
			return nil
		case lab.Now() > deadline:
			return fmt.Errorf("%w: %v after all faults were undone, the nodes report %d unserved groups in total, want 0",
				errViolation, recoveryTimeout, unserved)
		}
		if lab.Sleep(ctx, checkInterval/10) != nil {
			return nil // interrupted, or watch has detected a violation
		}
	}
}

// watch periodically checks for violations, and cancels the phase when it finds one.
func (s *soak) watch(ctx context.Context, cancel context.CancelCauseFunc, from lab.Instant) {
	for lab.Sleep(ctx, checkInterval) == nil {
		v, err := s.cluster.Judge(from, lab.Now())
		if err = errors.Join(s.checkVerdict(v), err); err != nil {
			cancel(err)
			return
		}
	}
}

// checkVerdict returns the violations in the verdict of the current phase.
func (s *soak) checkVerdict(v lab.Verdict) error {
	outage := lab.Outage(s.cluster.Probes4[0].TraceBetween(v.From, v.To).Replies, v.From, v.To)
	s.mu.Lock()
	defer s.mu.Unlock()
	return violations(v, explainsTakeover(outage, s.carrierLosses))
}

// violations returns an error if a verdict shows two owners or a takeover by keepalived. If a takeover
// is allowed, keepalived may briefly overlap with the node that preempts it.
func violations(v lab.Verdict, allowTakeover bool) error {
	var errs []error
	var allowedOverlap time.Duration
	switch {
	case !v.KeepalivedActive:
	case allowTakeover:
		allowedOverlap = maxPreemptionOverlap
	default:
		errs = append(errs, fmt.Errorf("%w: the neighboring keepalived left the Backup state", errViolation))
	}
	if v.TwoNodes > 0 || v.TwoOwners > allowedOverlap {
		errs = append(errs, fmt.Errorf("%w: %v with two owners, of which %v between nodes, at %v",
			errViolation, v.TwoOwners, v.TwoNodes, v.Overlaps))
	}
	return errors.Join(errs...)
}

// explainsTakeover reports whether keepalived was right to take over after an outage. A node that loses
// its carrier while no owner serves listens for three advert intervals before it takes the VIP (the rule
// listen-after-missed-adverts). That outage grows with advertInterval, so no interval is long enough.
func explainsTakeover(outage lab.Span, carrierLosses []lab.Span) bool {
	duringOutage := func(loss lab.Span) bool { return loss.From <= outage.To && outage.From <= loss.To }
	return outage.Length() >= advertInterval && slices.ContainsFunc(carrierLosses, duringOutage)
}

// evaluatePhase checks a completed phase for violations, and adds it to the statistics.
func (s *soak) evaluatePhase(p phase, from lab.Instant) error {
	to := lab.Now()
	v, err := s.cluster.Judge(from, to)
	replies := s.cluster.Probes4[0].TraceBetween(from, to).Replies
	s.stats.addPhase(p, v, len(ownerChanges(replies)))
	s.journal.add(entry{Phase: p.Number, What: "judged", Detail: v})
	fmt.Printf("%8.1f s  phase %d, %s: %d faults, %d owner changes, longest outage %v, two owners %v\n",
		s.journal.seconds(to), p.Number, p, s.stats.phaseFaults, len(ownerChanges(replies)),
		max(v.Outage, v.Outage6).Round(time.Millisecond), v.TwoOwners)
	return errors.Join(s.checkVerdict(v), err, s.checkForPanics())
}
