package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"strings"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/e2e/year"
)

// namePair stands for two nodes and a shared witness, with the lease that an import writes.
const namePair = "quorate, pair with `lease: 3s`"

var idleGroups = []int{1, 250}

// idle measures the resource usage of idle daemons, for a pair and for each of idleGroups.
func (b *benchmark) idle(ctx context.Context, until time.Time) error {
	if err := b.idlePair(ctx); err != nil {
		return fmt.Errorf("%s: %w", namePair, err)
	}
	for _, groups := range idleGroups {
		if err := b.idleQuorate(ctx, groups); err != nil {
			return fmt.Errorf("%s, %d groups: %w", nameQuorate, groups, err)
		}
		for _, heartbeat := range []time.Duration{baseHeartbeat, defaultAdvert} {
			if err := b.idleKeepalived(ctx, groups, heartbeat); err != nil {
				return fmt.Errorf("%s, %d groups: %w", nameKeepalived, groups, err)
			}
		}
	}
	return nil
}

// idlePair measures the imported pair of an ordinary year.
func (b *benchmark) idlePair(ctx context.Context) (err error) {
	l, err := b.newLab()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, l.Close()) }()
	site, err := year.NewSite(l, year.Quorate, b.binary)
	if err != nil {
		return err
	}
	owner, standby, err := site.StartIdle(ctx)
	if err != nil {
		return err
	}
	key := Series{Who: namePair, HeartbeatMS: millis(defaultAdvert), Size: 1}
	return b.measureUsage(ctx, key, owner, []*lab.Process{standby})
}

func (b *benchmark) idleQuorate(ctx context.Context, groups int) (err error) {
	var more strings.Builder
	for i, a := range testAddresses(groups - 1) {
		more.WriteString(groupYAML(fmt.Sprintf("g%d", i), []netip.Prefix{a}))
	}
	q, err := b.startQuorate(ctx, 250*time.Millisecond/3, more.String())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	if err := q.ArrangeOwner(ctx, true); err != nil { // worst case: the owner is also the leader
		return err
	}
	owner, err := q.Owner(ctx)
	if err != nil {
		return err
	}
	for i := range groups - 1 {
		if _, err := q.waitForOwner(ctx, fmt.Sprintf("g%d", i)); err != nil {
			return err
		}
	}
	var others []*lab.Process
	for _, n := range q.Nodes {
		if n != owner {
			others = append(others, n.Process())
		}
	}
	key := Series{Who: nameQuorate, HeartbeatMS: millis(baseHeartbeat), Size: groups}
	return b.measureUsage(ctx, key, owner.Process(), others)
}

func (b *benchmark) idleKeepalived(ctx context.Context, groups int, heartbeat time.Duration) (err error) {
	all := [][]netip.Prefix{{lab.VIP4}}
	for _, a := range testAddresses(groups - 1) {
		all = append(all, []netip.Prefix{a})
	}
	k, err := b.startKeepalived(ctx, heartbeat, priorities[nameKeepalived], all)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, k.close()) }()
	key := Series{Who: nameKeepalived, HeartbeatMS: millis(heartbeat), Size: groups}
	return b.measureUsage(ctx, key, k.routers[0].processes()[0], k.routers[1].processes())
}

// Suffixes of the names of the series for memory and for wakeups per second.
const (
	memorySuffix  = ", MB"
	wakeupsSuffix = ", wake-ups"
)

// measureUsage waits for startup activity to end, and then samples CPU, memory and wakeups.
func (b *benchmark) measureUsage(ctx context.Context, key Series, owner *lab.Process, others []*lab.Process) error {
	const samples, sampleInterval = 5, 3 * time.Second
	// A node that was scheduled late keeps waking up more often for 10 s.
	if err := lab.Sleep(ctx, 12*time.Second); err != nil {
		return err
	}
	for range samples {
		if err := b.sampleUsage(ctx, key, sampleInterval, owner, others...); err != nil {
			return err
		}
	}
	b.logf("  %s: %s done", key.Who, pluralize(key.Size, "group"))
	return nil
}

// sampleUsage records the CPU usage and the wakeups during one interval, and the memory at its end.
func (r *report) sampleUsage(
	ctx context.Context, key Series, interval time.Duration, owner *lab.Process, others ...*lab.Process,
) error {
	var before []lab.Usage
	all := append([]*lab.Process{owner}, others...)
	for _, p := range all {
		u, err := p.Usage()
		if err != nil {
			return err
		}
		before = append(before, u)
	}
	if err := lab.Sleep(ctx, interval); err != nil {
		return err
	}
	for i, p := range all {
		u, err := p.Usage()
		if err != nil {
			return err
		}
		key.What = "idle owner"
		if i > 0 {
			key.What = "idle others"
		}
		what := key.What
		r.add(key, roundPercent(u.CPUPercent(before[i])))
		key.What = what + memorySuffix
		r.add(key, float64(u.Memory>>20))
		key.What = what + wakeupsSuffix
		r.add(key, math.Round(u.WakeupsPerSecond(before[i])))
	}
	return nil
}
