package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// String describes the phase in progress output.
func (p phase) String() string {
	if p.Busy {
		return p.Kind.String() + " with CPU starvation"
	}
	return p.Kind.String()
}

// runChaos starts each step of a phase at its scheduled time, and returns when all are undone.
func (s *soak) runChaos(ctx context.Context, p phase) error {
	s.stats.phaseFaults = 0
	s.clearFaultSpans()
	began := lab.Now()
	var load *lab.CPULoad
	if p.Busy {
		var err error
		if load, err = s.lab.StartCPULoad(); err != nil {
			return err
		}
	}
	errs := make([]error, len(p.Steps))
	var steps sync.WaitGroup
	for i, st := range p.Steps {
		steps.Go(func() {
			if lab.Sleep(ctx, began.Add(st.At).Sub(lab.Now())) == nil {
				errs[i] = s.runStep(ctx, p.Number, st)
			}
		})
	}
	steps.Wait()
	if load != nil {
		errs = append(errs, load.Stop())
		s.stats.addStarved(lab.Now().Sub(began), false)
	}
	return errors.Join(errs...)
}

// runStep injects one fault, keeps it active for its duration, and undoes it even if ctx is
// canceled.
func (s *soak) runStep(ctx context.Context, number int, st step) error {
	f, ok := lab.FaultByName(st.Fault)
	if !ok {
		return fmt.Errorf("unknown fault %q", st.Fault)
	}
	f = f.WithDuration(st.Hold)
	node, peer := s.targets(st)
	e := entry{Phase: number, Fault: f.Name, Node: node.Name, Peer: peer.Name, HoldMS: f.Duration.Milliseconds()}
	log := func(what string, detail error) {
		e.What = what
		e.Detail = nil
		if detail != nil {
			e.Detail = detail.Error()
		}
		s.journal.add(e)
	}
	if err := s.cluster.CheckSupported(f); err != nil {
		log("skipped", err)
		return nil
	}
	layerClaim := claim{layer: f.Layer, node: node.Name}
	if f.Layer.IsLabWide() {
		layerClaim.node = ""
	}
	if !s.claim(layerClaim) {
		log("skipped", nil) // another fault is using this layer
		return nil
	}
	defer s.unclaim(layerClaim)

	began := lab.Now()
	defer func() { s.addFaultSpan(st, lab.Span{From: began, To: lab.Now()}) }()
	log("do", nil)
	undo, err := s.inject(ctx, f, &lab.Injection{Cluster: s.cluster, Node: node, Peer: peer})
	switch {
	case err == nil:
		s.stats.addFault(f.Name)
		_ = lab.Sleep(ctx, f.Duration) // undo the fault even if canceled
	case f.Layer == lab.CommandLayer:
		// The command was refused, or sent to an unreachable node.
		s.stats.addRefused()
		log("refused", err)
		err = nil
	}
	if undo != nil {
		err = errors.Join(err, undo())
	}
	if ctx.Err() != nil {
		return nil // errors after cancellation are meaningless
	}
	log("undone", err)
	return err
}

// inject injects a fault. It spaces out handovers, which take only milliseconds: a move and a move
// back within three probe intervals would look like two owners (see lab.Overlaps).
func (s *soak) inject(ctx context.Context, f lab.Fault, injection *lab.Injection) (func() error, error) {
	if f.Effect == lab.Handover || f.Layer == lab.CommandLayer {
		s.handoverMu.Lock()
		defer s.handoverMu.Unlock()
		defer func() { _ = lab.Sleep(ctx, 20*lab.DefaultPeriod) }()
	}
	return f.Inject(ctx, injection)
}

// targets returns the node that a step targets, and its peer.
func (s *soak) targets(st step) (node, peer *lab.Node) {
	nodes := s.cluster.Nodes
	i := st.Node
	if i == currentOwner {
		i = 0
		now := lab.Now()
		if a := s.cluster.Probes4[0].TraceBetween(now.Add(-time.Second), now).Replies; len(a) > 0 {
			for n := range nodes {
				if nodes[n].Name == a[len(a)-1].Host {
					i = n
				}
			}
		}
	}
	return nodes[i], nodes[(i+st.Peer)%len(nodes)]
}

func (s *soak) claim(c claim) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claims[c] {
		return false
	}
	s.claims[c] = true
	return true
}

func (s *soak) unclaim(c claim) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.claims, c)
}

// addFaultSpan records when the fault of a step was active.
func (s *soak) addFaultSpan(st step, sp lab.Span) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faultSpans = append(s.faultSpans, sp)
	if st.dropsCarrier() {
		s.carrierLosses = append(s.carrierLosses, sp)
	}
}

func (s *soak) clearFaultSpans() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faultSpans = nil
	s.carrierLosses = nil
}

// runStarved applies CPU starvation without any fault, and checks that no owner changes.
func (s *soak) runStarved(ctx context.Context, p phase, from lab.Instant) error {
	s.stats.phaseFaults = 0
	before, err := s.groupState(ctx)
	if err != nil {
		return err
	}
	load, err := s.lab.StartCPULoad()
	if err != nil {
		return err
	}
	_ = lab.Sleep(ctx, p.Length)
	to := lab.Now()
	after, err := s.groupState(ctx)
	if err = errors.Join(err, load.Stop()); err != nil {
		return err
	}
	s.stats.addStarved(to.Sub(from), true)
	if before.leader != after.leader {
		s.stats.leaderChanges++
		s.journal.add(entry{Phase: p.Number, What: "leader changed", Detail: before.leader + " to " + after.leader})
	}
	changes := ownerChanges(s.cluster.Probes4[0].TraceBetween(from, to).Replies)
	unexplained := unexplainedChanges(changes, s.faultSpans, faultAftermath)
	if len(unexplained) == 0 && len(changes) == 0 && before.epoch != after.epoch {
		unexplained = []ownerChange{{From: before.owner, To: after.owner}} // too brief for the probe to observe
	}
	for name, epoch := range after.others {
		if epoch != before.others[name] {
			unexplained = append(unexplained, ownerChange{
				From: name + " at epoch " + strconv.FormatUint(before.others[name], 10),
				To:   strconv.FormatUint(epoch, 10),
			})
		}
	}
	s.stats.falseFailovers += len(unexplained)
	if len(unexplained) > 0 {
		return fmt.Errorf("%w: the owner changed under CPU starvation without any fault: %v; epoch %d before, %d after",
			errViolation, unexplained, before.epoch, after.epoch)
	}
	return nil
}

// A groupState is the state of the probed group, as the nodes report it.
type groupState struct {
	epoch         uint64
	owner, leader string
	others        map[string]uint64 // the epochs of the other groups
}

// groupState queries all nodes, and returns the state with the highest epoch.
func (s *soak) groupState(ctx context.Context) (newest groupState, err error) {
	for _, n := range s.cluster.Nodes {
		st, err := n.APIStatus(ctx)
		if err != nil {
			return newest, err
		}
		if g, ok := st.Group(); ok && g.Epoch >= newest.epoch {
			newest = groupState{epoch: g.Epoch, owner: g.Owner, leader: st.Leader, others: map[string]uint64{}}
			for _, v := range st.VIPs {
				if v.Name != lab.Group {
					newest.others[v.Name] = v.Epoch
				}
			}
		}
	}
	return newest, nil
}

// checkForPanics searches the daemons' logs for panics, fatal errors and data races.
func (s *soak) checkForPanics() error {
	for _, n := range s.cluster.Nodes {
		b, err := os.ReadFile(n.Process().Log)
		if err != nil {
			return fmt.Errorf("read the log of %s: %w", n.Name, err)
		}
		for _, marker := range []string{"panic:", "fatal error:", "DATA RACE"} {
			if strings.Contains(string(b), marker) {
				return fmt.Errorf("%w: the log of %s contains %q", errViolation, n.Name, marker)
			}
		}
	}
	return nil
}
