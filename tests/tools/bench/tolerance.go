package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	// toleranceTitle selects this part with -only, and names its series.
	toleranceTitle = "longest pause"
	// firstPause is where the search starts. It exceeds the timeout of every contender.
	firstPause = 4 * baseHeartbeat
	// pauseStep is the resolution of the search.
	pauseStep = 10 * time.Millisecond
	// survivalsNeeded is how many pauses in a row a connection must survive. One is not enough,
	// because the result depends on how long before the pause the last heartbeat was sent.
	survivalsNeeded = 20
)

// A pauseTarget is a contender whose owner can be paused while a client is connected to the VIP.
type pauseTarget struct {
	name   string
	lab    *lab.Lab
	client *lab.Host
	settle func(context.Context) error // waits until one host has served the VIP for a while
	// ownerProcesses returns the processes of the daemon that holds the VIP.
	ownerProcesses func(context.Context) ([]*lab.Process, error)
}

// tolerance measures the longest pause of the owner's daemon that a connection survives. A shorter
// timeout speeds up failover at the cost of this figure, so neither means much without the other.
// Like the sites of [benchmark.pauses], the contenders run in parallel.
func (b *benchmark) tolerance(ctx context.Context, _ time.Time) (err error) {
	var targets []*pauseTarget
	defer func() {
		for _, t := range targets {
			err = errors.Join(err, t.lab.Close())
		}
	}()
	for _, name := range contenders {
		t, err := b.startPauseTarget(ctx, name)
		switch {
		case err == nil:
			targets = append(targets, t)
		case name == nameFRR && ctx.Err() == nil: // FRR is optional
			b.logf("  skipping %s: %v", name, err)
		default:
			return fmt.Errorf("start %s: %w", name, err)
		}
	}
	pauses, errs := inParallel(targets, func(t *pauseTarget) (time.Duration, error) {
		return longestPause(func(d time.Duration) (bool, error) { return t.survivesPause(ctx, d) })
	})
	for i, t := range targets {
		if errs[i] != nil {
			errs[i] = fmt.Errorf("%s: %w", t.name, errs[i])
			continue
		}
		b.add(Series{Who: t.name, What: toleranceTitle, HeartbeatMS: millis(baseHeartbeat), Size: 1}, millis(pauses[i]))
	}
	return errors.Join(errs...)
}

// longestPause shortens the pause until survives reports true survivalsNeeded times in a row, and
// returns that pause.
func longestPause(survives func(pause time.Duration) (bool, error)) (time.Duration, error) {
	pause := firstPause
	for survivals := 0; survivals < survivalsNeeded; {
		survived, err := survives(pause)
		if err != nil {
			return 0, fmt.Errorf("pause of %v: %w", pause, err)
		}
		if survived {
			survivals++
			continue
		}
		survivals = 0
		pause -= pauseStep
		if pause <= 0 {
			return 0, fmt.Errorf("the connection does not survive even a pause of %v", pauseStep)
		}
	}
	if pause == firstPause {
		return 0, fmt.Errorf("a pause of %v, which exceeds the timeout, did not end the connection", pause)
	}
	return pause, nil
}

// startPauseTarget starts the named contender with the settings of the failover table.
func (b *benchmark) startPauseTarget(ctx context.Context, name string) (*pauseTarget, error) {
	start := b.startPairTarget
	if name == nameQuorate {
		start = b.startQuorateTarget
	}
	t, err := start(ctx, name)
	if err != nil {
		return nil, err
	}
	if t.client, err = t.lab.AddHost("talker", 107); err != nil {
		return nil, errors.Join(err, t.lab.Close())
	}
	return t, nil
}

func (b *benchmark) startQuorateTarget(ctx context.Context, name string) (*pauseTarget, error) {
	q, err := b.startQuorate(ctx, quorateHeartbeat(baseHeartbeat), "")
	if err != nil {
		return nil, err
	}
	q.fineProbe.Close() // its requests would load the other contenders
	return &pauseTarget{
		name:   name,
		lab:    q.Lab,
		settle: func(ctx context.Context) error { return q.WaitHealthy(ctx, settleTimeout) },
		ownerProcesses: func(ctx context.Context) ([]*lab.Process, error) {
			owner, err := q.Owner(ctx)
			if err != nil {
				return nil, err
			}
			return []*lab.Process{owner.Process()}, nil
		},
	}, nil
}

func (b *benchmark) startPairTarget(ctx context.Context, name string) (_ *pauseTarget, err error) {
	var p *pair
	if name == nameFRR {
		p, err = b.startFRR(ctx, baseHeartbeat)
	} else {
		p, err = b.startKeepalived(ctx, baseHeartbeat, priorities[name], [][]netip.Prefix{{lab.VIP4}})
	}
	if err != nil {
		return nil, err
	}
	p.fineProbe.Close() // its requests would load the other contenders
	for _, h := range p.hosts {
		if err := h.ServeTCP(); err != nil {
			return nil, errors.Join(err, p.close())
		}
	}
	return &pauseTarget{
		name:           name,
		lab:            p.lab,
		settle:         p.settle,
		ownerProcesses: func(context.Context) ([]*lab.Process, error) { return p.routers[0].processes(), nil },
	}, nil
}

// survivesPause stops the owner's daemon for d, and reports whether an open connection survives.
func (t *pauseTarget) survivesPause(ctx context.Context, d time.Duration) (bool, error) {
	processes, err := t.ownerProcesses(ctx)
	if err != nil {
		return false, err
	}
	conn, err := connectToVIP(ctx, t.client)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }() // a failure is a result, which survives reports
	// Start at a random point between two heartbeats.
	if err := lab.Sleep(ctx, rand.N(baseHeartbeat)); err != nil {
		return false, err
	}
	err = errors.Join(forEach(processes, (*lab.Process).Freeze), lab.Sleep(ctx, d),
		forEach(processes, (*lab.Process).Thaw))
	if err != nil {
		return false, err
	}
	// Settle first, because a failback can also break the connection.
	if err := errors.Join(lab.Sleep(ctx, stablePeriod), t.settle(ctx)); err != nil {
		return false, err
	}
	return survives(ctx, conn), ctx.Err()
}
