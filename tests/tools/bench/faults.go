package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	quick = 50 * time.Millisecond // the shortest heartbeat that is measured
	// A third of the default lease, in the tens of milliseconds in which keepalived counts.
	usual = 80 * time.Millisecond
	// With a thousand addresses keepalived misses shorter ones while it announces them.
	slow     = 200 * time.Millisecond
	attempts = 3 // when the machine disturbed the measurement
)

var faults = []string{"cut", "pull", "kill", "freeze", "stop", "move"}

// An entrant is a contender by name.
type entrant struct {
	name string
	contender
	out bool // nothing more is measured of it
}

// faultsAt has each contender go through all faults in turn, with this heartbeat, until the time is
// over.
func (b *run) faultsAt(heartbeat time.Duration) func(ctx context.Context, until time.Time) error {
	return func(ctx context.Context, until time.Time) error { return b.faults(ctx, until, heartbeat) }
}

func (b *run) faults(ctx context.Context, until time.Time, heartbeat time.Duration) (err error) {
	var all []entrant
	defer func() {
		for _, e := range all {
			err = errors.Join(err, e.close())
		}
	}()
	q, err := b.startQuorate(ctx, ourHeartbeat(heartbeat), "")
	if err != nil {
		return err
	}
	all = append(all, entrant{name: ours, contender: q})
	for _, name := range []string{theirs, tuned} {
		k, err := b.startKeepalived(ctx, heartbeat, priorities[name], [][]netip.Prefix{{lab.VIP4}})
		if err != nil {
			return err
		}
		all = append(all, entrant{name: name, contender: k})
	}
	if f, err := b.startFRR(ctx, heartbeat); err != nil { // the comparison is with keepalived
		b.say("  %s is not measured: %v", frr, err)
	} else {
		all = append(all, entrant{name: frr, contender: f})
	}
	for n := 1; n <= b.fewest || time.Now().Before(until) || n <= 4*b.fewest && b.isNear(heartbeat); n++ {
		for _, fault := range faults {
			for i, e := range all {
				if e.out {
					continue
				}
				err := b.try(ctx, e, fault, heartbeat)
				if err != nil && (e.name != frr || ctx.Err() != nil) {
					return err
				}
				if err != nil {
					b.say("  %v: no more of it is measured", err)
					all[i].out = true
				}
			}
		}
		b.say("  run %d of all faults done", n)
	}
	return nil
}

// isNear reports whether more runs could still change who is faster when the owner is cut off.
func (b *run) isNear(heartbeat time.Duration) bool {
	o := b.find(ours, "cut", millis(heartbeat), 1)
	t := b.find(tuned, "cut", millis(heartbeat), 1)
	return o != nil && t != nil && math.Abs(o.median()/t.median()-1) < 0.1
}

// try does a fault once, and again when the probe itself paused. What any attempt says of two
// owners counts.
func (b *run) try(ctx context.Context, e entrant, fault string, heartbeat time.Duration) error {
	var two time.Duration
	for n := 1; ; n++ {
		o, err := e.try(ctx, fault)
		two = max(two, o.twoOwners)
		if err != nil {
			return fmt.Errorf("%s, %s: %w", e.name, fault, err)
		}
		if o.blind < 10*time.Millisecond || n == attempts {
			b.add(Series{Who: e.name, What: fault, HeartbeatMS: millis(heartbeat), Size: 1}, millis(o.outage),
				millis(two))
			return nil
		}
	}
}

// ourHeartbeat is a third of the lease that is compared with this heartbeat of the others.
func ourHeartbeat(theirs time.Duration) time.Duration {
	if theirs == usual {
		return 250 * time.Millisecond / 3
	}
	return theirs
}
