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

// A fabricFault is what happens to a group that its owner announces to routers.
type fabricFault struct {
	name, text string
	do         func(ctx context.Context, f *lab.Fabric, owner *lab.Node) (undo func() error, err error)
}

// The group is on the second node at first, and each change but that of the leaf brings it to the
// other leaf.
var fabricFaults = []fabricFault{
	{"cut", faultNames["cut"], func(ctx context.Context, f *lab.Fabric, owner *lab.Node) (func() error, error) {
		return func() error {
			// Until then TCP may wait before it speaks to the leaf again.
			return errors.Join(f.Reconnect(owner), lab.Sleep(ctx, 2*steady))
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

// onFabric is a series of what was measured of a fault there.
func onFabric(fault, what string) Series {
	return Series{Who: ours, What: "fabric " + fault + ", " + what, HeartbeatMS: millis(usual), Size: 1}
}

// ofFabric returns nil when that was not measured.
func (r *report) ofFabric(fault, what string) *Series {
	s := onFabric(fault, what)
	return r.find(s.Who, s.What, s.HeartbeatMS, s.Size)
}

// What is measured of each fault.
const (
	v4      = "IPv4"
	v6      = "IPv6"
	changes = "changes of owner"
)

// fabric measures a group whose owner tells routers where it is.
func (b *run) fabric(ctx context.Context, until time.Time) (err error) {
	l, err := b.newLab()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	f, err := l.NewFabric(b.binary)
	if errors.Is(err, fs.ErrNotExist) {
		b.say("  skipped: %v", err)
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
	for n := 1; n <= b.fewest || time.Now().Before(until); n++ {
		at, err := routed(ctx, f)
		if err == nil && at.Owner != f.Nodes[1] {
			err = at.Owner.Move(ctx, f.Nodes[1])
		}
		if err != nil {
			return err
		}
		// Then the changes of the last run do not count any more, and the next owner has the
		// longest path but one.
		if err := lab.Sleep(ctx, 2*fsm.StaleRouteTime+steady); err != nil {
			return err
		}
		for _, fault := range fabricFaults {
			if err := b.tryFabric(ctx, f, fault); err != nil {
				return fmt.Errorf("%s: %w", fault.name, err)
			}
		}
		b.say("  run %d of all faults done", n)
	}
	return nil
}

// tryFabric does a fault to the owner, undoes it, and waits until all is well again.
func (b *run) tryFabric(ctx context.Context, f *lab.Fabric, fault fabricFault) error {
	before, err := routed(ctx, f)
	if err != nil {
		return err
	}
	from := lab.Now().Add(-lab.DefaultPeriod)
	undo, err := fault.do(ctx, f, before.Owner)
	if err == nil {
		err = lab.Sleep(ctx, hold)
	}
	if undo != nil {
		err = errors.Join(err, undo())
	}
	if err != nil {
		return err
	}
	after, err := routed(ctx, f)
	if err != nil {
		return err
	}
	v := f.Judge(from, lab.Now())
	b.add(onFabric(fault.name, v4), millis(v.Outage), millis(v.TwoOwners))
	b.add(onFabric(fault.name, v6), millis(v.Outage6), millis(v.TwoOwners))
	changed := 0.0
	if after.Epoch != before.Epoch {
		changed = 1
	}
	b.add(onFabric(fault.name, changes), changed)
	return nil
}

// routed waits until all is well.
func routed(ctx context.Context, f *lab.Fabric) (lab.Ownership, error) {
	for deadline := lab.Now().Add(settled); ; {
		to, err := f.CheckHealthy(ctx)
		if err == nil || lab.Now() > deadline {
			return to, err
		}
		if err := lab.Sleep(ctx, 50*time.Millisecond); err != nil {
			return to, err
		}
	}
}

// fabricTable is empty if the fabric was not measured.
func (r *report) fabricTable() string {
	rows := [][]string{{"Downtime when", "IPv4", "IPv6", "Owner changed"}}
	for _, f := range fabricFaults {
		if c := r.ofFabric(f.name, changes); c != nil {
			another := slices.DeleteFunc(slices.Clone(c.Values), func(v float64) bool { return v == 0 })
			rows = append(rows, []string{f.text, r.cell(r.ofFabric(f.name, v4)), r.cell(r.ofFabric(f.name, v6)),
				fmt.Sprintf("%d of %d times", len(another), len(c.Values))})
		}
	}
	if len(rows) == 1 {
		return ""
	}
	return markdown(rows)
}
