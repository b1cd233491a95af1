package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/tests/e2e/lab"
)

// A fabricFault is a fault for a group whose owner advertises it by BGP.
type fabricFault struct {
	name, text string
	inject     func(ctx context.Context, f *lab.Fabric, owner *lab.Node) (undo func() error, err error)
}

// fabricFaults are injected in order. The group starts on the second node, and every fault except
// the leaf restart moves it to the other leaf.
var fabricFaults = []fabricFault{
	{"cut", faultNames["cut"], func(ctx context.Context, f *lab.Fabric, owner *lab.Node) (func() error, error) {
		return func() error {
			// Wait for TCP's retransmission backoff, which can delay the session with the leaf.
			return errors.Join(f.Reconnect(owner), lab.Sleep(ctx, 2*stablePeriod))
		}, f.Isolate(owner)
	}},
	{"move", faultNames["move"], func(ctx context.Context, f *lab.Fabric, owner *lab.Node) (func() error, error) {
		return func() error { return nil }, owner.Move(ctx, f.Nodes[1])
	}},
	{"leaf", "the leaf that the owner shares with another node restarts",
		func(_ context.Context, f *lab.Fabric, owner *lab.Node) (func() error, error) {
			leaf := f.LeafOf(owner)
			for _, p := range leaf.Processes {
				if err := p.Kill(); err != nil {
					return nil, err
				}
			}
			return func() error { return nil }, leaf.Start()
		}},
	{"kill", faultNames["kill"], func(_ context.Context, _ *lab.Fabric, owner *lab.Node) (func() error, error) {
		return owner.Start, owner.Process().Kill()
	}},
}

// fabricSeries returns an empty series for one metric of a fabric fault.
func fabricSeries(fault, what string) Series {
	return Series{Who: nameQuorate, What: "fabric " + fault + ", " + what, HeartbeatMS: millis(baseHeartbeat), Size: 1}
}

// findFabric returns the series for one metric of a fabric fault, or nil if it was not measured.
func (r *report) findFabric(fault, what string) *Series {
	s := fabricSeries(fault, what)
	return r.find(s.Who, s.What, s.HeartbeatMS, s.Size)
}

// The metrics recorded for each fabric fault.
const (
	metricIPv4         = "IPv4"
	metricIPv6         = "IPv6"
	metricOwnerChanges = "changes of owner"
)

// fabric measures the failover of a group that is advertised by BGP.
func (b *benchmark) fabric(ctx context.Context, until time.Time) (err error) {
	l, err := b.newLab()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	f, err := l.NewFabric(b.binary)
	if errors.Is(err, fs.ErrNotExist) {
		b.logf("  skipped: %v", err)
		return nil
	}
	if err != nil {
		return err
	}
	for _, n := range f.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	if err := f.StartClients(lab.DefaultPeriod); err != nil {
		return err
	}
	for n := 1; n <= b.minRuns || time.Now().Before(until); n++ {
		current, err := waitFabricHealthy(ctx, f)
		if err == nil && current.Owner != f.Nodes[1] {
			err = current.Owner.Move(ctx, f.Nodes[1])
		}
		if err != nil {
			return err
		}
		// Wait until the owner changes of the previous run no longer affect the AS path, so that
		// the next owner advertises the second-longest path.
		if err := lab.Sleep(ctx, 2*fsm.StaleRouteTime+stablePeriod); err != nil {
			return err
		}
		for _, fault := range fabricFaults {
			if err := b.measureFabricFault(ctx, f, fault); err != nil {
				return fmt.Errorf("%s: %w", fault.name, err)
			}
		}
		b.logf("  finished run %d", n)
	}
	return nil
}

// measureFabricFault injects a fault on the owner, undoes it, waits for recovery and records the
// downtime.
func (b *benchmark) measureFabricFault(ctx context.Context, f *lab.Fabric, fault fabricFault) error {
	before, err := waitFabricHealthy(ctx, f)
	if err != nil {
		return err
	}
	from := lab.Now().Add(-lab.DefaultPeriod)
	undo, err := fault.inject(ctx, f, before.Owner)
	if err == nil {
		err = lab.Sleep(ctx, faultDuration)
	}
	if undo != nil {
		err = errors.Join(err, undo())
	}
	if err != nil {
		return err
	}
	after, err := waitFabricHealthy(ctx, f)
	if err != nil {
		return err
	}
	v := f.Judge(from, lab.Now())
	b.add(fabricSeries(fault.name, metricIPv4), millis(v.Outage), millis(v.TwoOwners))
	b.add(fabricSeries(fault.name, metricIPv6), millis(v.Outage6), millis(v.TwoOwners))
	changed := 0.0
	if after.Epoch != before.Epoch {
		changed = 1
	}
	b.add(fabricSeries(fault.name, metricOwnerChanges), changed)
	return nil
}

// waitFabricHealthy waits until the fabric is healthy, and returns the group's owner and epoch.
func waitFabricHealthy(ctx context.Context, f *lab.Fabric) (lab.Ownership, error) {
	for deadline := lab.Now().Add(settleTimeout); ; {
		ownership, err := f.CheckHealthy(ctx)
		if err == nil || lab.Now() > deadline {
			return ownership, err
		}
		if err := lab.Sleep(ctx, 50*time.Millisecond); err != nil {
			return ownership, err
		}
	}
}

// fabricTable returns the BGP failover times, or "" if they were not measured.
func (r *report) fabricTable() string {
	rows := [][]string{{"Downtime when", "IPv4", "IPv6", "Owner changed"}}
	for _, f := range fabricFaults {
		if c := r.findFabric(f.name, metricOwnerChanges); c != nil {
			changed := slices.DeleteFunc(slices.Clone(c.Values), func(v float64) bool { return v == 0 })
			rows = append(rows, []string{
				f.text,
				r.cell(r.findFabric(f.name, metricIPv4)),
				r.cell(r.findFabric(f.name, metricIPv6)),
				fmt.Sprintf("%d of %d times", len(changed), len(c.Values)),
			})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	return markdownTable(rows)
}
