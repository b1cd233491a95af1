package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	// connectionsTitle selects this part with -only.
	connectionsTitle = "connections"
	// connectionsBudget is the time after which no further round of moves should end.
	connectionsBudget = 4 * time.Minute
	// keepConnectionsKey is the group setting under which a move keeps the connections.
	keepConnectionsKey = "keep_connections: 10m"
	// exchangeTimeout is how long a kept connection may take to deliver a byte in each direction.
	exchangeTimeout = 10 * time.Second
)

// A moveScenario is a row of the table of moves.
type moveScenario struct {
	Keep        bool `json:"keep_connections"`
	Connections int  `json:"connections"` // idle ones, each from its own address
}

var moveScenarios = []moveScenario{
	{Connections: 10},
	{Connections: 50_000},
	{Keep: true, Connections: 10},
	{Keep: true, Connections: 50_000},
}

// A moveTrial is what the clients saw of one planned move.
type moveTrial struct {
	moveScenario
	DowntimeMS  float64 `json:"downtime_ms"`
	TwoOwnersMS float64 `json:"two_owners_ms"`
	ProbeGapMS  float64 `json:"probe_gap_ms"` // longest time in which the probe sent no request
	Reset       int     `json:"reset"`        // idle clients that were reset without sending anything

	// The remaining fields are measured only with Keep.
	Kept           int     `json:"kept,omitempty"`            // idle connections that still carried data
	ActiveSurvived bool    `json:"active_survived,omitempty"` // one additional connection, which is in use
	ActivePauseMS  float64 `json:"active_pause_ms,omitempty"` // its longest wait for an echo
}

// connections measures rounds of planned moves with each setting and number of connections.
func (b *benchmark) connections(ctx context.Context, until time.Time) error {
	if latest := time.Now().Add(connectionsBudget); until.After(latest) {
		until = latest
	}
	for round := 1; ; round++ {
		began := time.Now()
		for _, s := range moveScenarios {
			if err := b.measureMove(ctx, s); err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
		}
		b.logf("  finished run %d", round)
		if round >= b.minRuns && time.Until(until) < time.Since(began) {
			return nil
		}
	}
}

// measureMove records one move. Like measureFault, it retries if the probe itself stalled, and
// records two owners even if they occurred in a discarded attempt.
func (b *benchmark) measureMove(ctx context.Context, s moveScenario) error {
	var twoOwnersMS float64
	for attempt := 1; ; attempt++ {
		trial, err := b.runMove(ctx, s)
		if err != nil {
			return err
		}
		twoOwnersMS = max(twoOwnersMS, trial.TwoOwnersMS)
		if trial.ProbeGapMS < millis(maxProbeGap) || attempt == maxAttempts {
			trial.TwoOwnersMS = twoOwnersMS
			b.Moves = append(b.Moves, trial)
			return nil
		}
		b.logf("  %s: repeating a move with a downtime of %s, because the probe stalled for %s",
			s, formatValue(trial.DowntimeMS, "ms"), formatValue(trial.ProbeGapMS, "ms"))
	}
}

// runMove measures one move in a new cluster, so that nothing remains of an earlier move.
func (b *benchmark) runMove(ctx context.Context, s moveScenario) (trial moveTrial, err error) {
	opt := lab.ClusterOptions{Lease: lab.DefaultLease}
	if s.Keep {
		opt.ExtraGroupKeys = keepConnectionsKey
	}
	q, err := b.startCluster(ctx, opt)
	if err != nil {
		return trial, err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	crowd, err := q.Lab.AddHost("crowd", 107)
	if err != nil {
		return trial, err
	}
	owner, err := q.prepareMove(ctx)
	if err != nil {
		return trial, err
	}
	idle, err := crowd.OpenIdleConns(ctx, owner.Host, lab.VIP4.Addr(), s.Connections)
	if err != nil {
		return trial, err
	}
	return q.observeMove(ctx, s, crowd, idle)
}

// prepareMove waits until a new cluster can keep connections, and returns the owner. It moves the
// group off the Raft leader first, because a leader learns of the measured move unusually early.
func (q *quorate) prepareMove(ctx context.Context) (*lab.Node, error) {
	if err := q.ArrangeOwner(ctx, false); err != nil {
		return nil, err
	}
	if err := errors.Join(lab.Sleep(ctx, helloPeriod), awaitDrained(ctx, q.Cluster)); err != nil {
		return nil, err
	}
	return q.Owner(ctx)
}

// observeMove moves the group, and examines the connections of the crowd afterwards.
func (q *quorate) observeMove(
	ctx context.Context, s moveScenario, crowd *lab.Host, idle *lab.IdleConns,
) (trial moveTrial, err error) {
	trial.moveScenario = s
	var active *lab.TCPStreams
	if s.Keep {
		if active, err = crowd.StartStreams([]netip.Addr{lab.VIP4.Addr()}, 1, 1, echoInterval); err != nil {
			return trial, err
		}
		defer func() { _ = active.Close() }() // a failure is a result, which survives reports
	}

	o, err := q.runFault(ctx, "move")
	if err != nil {
		return trial, err
	}
	trial.DowntimeMS = millis(o.outage)
	trial.TwoOwnersMS = millis(o.twoOwners)
	trial.ProbeGapMS = millis(o.probeGap)
	if s.Keep {
		// Read the pause now, because examining the idle connections loads the machine.
		trial.ActiveSurvived = survives(ctx, active)
		trial.ActivePauseMS = millis(active.LongestPause())
	}
	if trial.Reset, err = awaitResets(ctx, idle); err != nil {
		return trial, err
	}
	if s.Keep {
		trial.Kept, err = idle.NumWorking(ctx, exchangeTimeout)
	}
	return trial, err
}

// awaitResets returns the number of clients that were reset, once it has stopped growing.
func awaitResets(ctx context.Context, idle *lab.IdleConns) (int, error) {
	for previous := -1; ; {
		n, err := idle.NumReset()
		if err != nil || n == previous {
			return n, err
		}
		previous = n
		if err := lab.Sleep(ctx, stablePeriod); err != nil {
			return n, err
		}
	}
}
