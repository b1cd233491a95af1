package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// The names of the series of a containerHost.
const (
	firstStart     = "first start"
	restartToVote  = "restart to vote"
	restartToGroup = "restart to group"
	stopDowntime   = "stop"
	stopToExit     = "stop to exit"
)

// containerHostTimeout limits each start and stop of a containerHost.
const containerHostTimeout = 2 * time.Minute

// A containerHost is the node of a cluster that has container interfaces.
type containerHost struct {
	*quorate
	node    *lab.Node
	results *report
	key     Series
}

// measureContainerHost times the starts and the stop of a node with container interfaces.
func (b *benchmark) measureContainerHost(ctx context.Context, results *report, key Series, interfaces int) (err error) {
	q, err := b.startCluster(ctx, lab.ClusterOptions{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	h := containerHost{quorate: q, node: q.Nodes[2], results: results, key: key}
	if err := h.node.Process().Stop(containerHostTimeout); err != nil {
		return err
	}
	if err := addContainerInterfaces(h.node.Host, interfaces); err != nil {
		return err
	}
	if err := h.startAndTakeGroup(ctx, firstStart); err != nil {
		return err
	}
	for range b.minRuns {
		if err := h.restartAndVote(ctx); err != nil {
			return err
		}
		if err := h.crashAsStandby(ctx); err != nil {
			return err
		}
		if err := h.startAndTakeGroup(ctx, restartToGroup); err != nil {
			return err
		}
	}
	return h.stop(ctx)
}

// record adds a result, together with the time with two owners since from.
func (h containerHost) record(what string, result time.Duration, from lab.Instant) error {
	verdict, err := h.Judge(from, lab.Now())
	key := h.key
	key.What = what
	h.results.add(key, millis(result), millis(verdict.TwoOwners))
	return err
}

// crashAsStandby moves the group to the cluster's first node, and then kills the daemon.
func (h containerHost) crashAsStandby(ctx context.Context) error {
	if err := h.WaitHealthy(ctx, containerHostTimeout); err != nil {
		return err
	}
	if err := h.Move(ctx, h.Nodes[0], h.Nodes[0]); err != nil {
		return err
	}
	return h.node.Process().Kill()
}

// startAndTakeGroup starts the daemon, and requests moves to it until the node answers for the VIP.
func (h containerHost) startAndTakeGroup(ctx context.Context, what string) error {
	return h.timeStart(ctx, what, func(since lab.Instant) (lab.Instant, error) {
		_, moveErr := lab.RunCLI(ctx, h.node.Binary, "move", lab.Group, h.node.Name, "--socket", h.Nodes[0].Socket)
		replies := h.fineProbe.TraceBetween(since, lab.Now()).Replies
		i := slices.IndexFunc(replies, func(r lab.Reply) bool { return r.Host == h.node.Name })
		if i < 0 {
			return 0, errors.Join(fmt.Errorf("%s does not answer for the VIP", h.node.Name), moveErr)
		}
		return replies[i].At, nil
	})
}

// restartAndVote restarts the daemon while the other standby is frozen. The VIP then stays down
// until the restarted node votes.
func (h containerHost) restartAndVote(ctx context.Context) (err error) {
	if err := h.crashAsStandby(ctx); err != nil {
		return err
	}
	standby := h.Nodes[1].Process()
	if err := standby.Freeze(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, standby.Thaw()) }()
	if err := lab.Sleep(ctx, 2*h.Options().Lease); err != nil {
		return err
	}
	return h.timeStart(ctx, restartToVote, func(since lab.Instant) (lab.Instant, error) {
		replies := h.fineProbe.TraceBetween(since, lab.Now()).Replies
		if len(replies) == 0 {
			return 0, errors.New("the VIP is down")
		}
		return replies[0].At, nil
	})
}

// timeStart starts the daemon, calls doneAt until it succeeds, and records the time from the start
// to the instant that doneAt returns.
func (h containerHost) timeStart(
	ctx context.Context, what string, doneAt func(since lab.Instant) (lab.Instant, error),
) error {
	started := lab.Now()
	if err := h.node.Start(); err != nil {
		return err
	}
	for {
		done, err := doneAt(started)
		if err == nil {
			return h.record(what, done.Sub(started), started)
		}
		if lab.Now().Sub(started) > containerHostTimeout {
			return fmt.Errorf("%s: after %v: %w", what, containerHostTimeout, err)
		}
		if err := lab.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// stop stops the daemon while the node holds the group.
func (h containerHost) stop(ctx context.Context) error {
	if err := h.WaitHealthy(ctx, containerHostTimeout); err != nil {
		return err
	}
	from := lab.Now()
	if err := h.node.Process().Stop(containerHostTimeout); err != nil {
		return err
	}
	exited := lab.Now()
	if err := lab.Sleep(ctx, stablePeriod); err != nil { // the outage may outlast the daemon
		return err
	}
	o, err := newOutcome(h.fineProbe, from, lab.Now(), 0)
	return errors.Join(err, h.record(stopDowntime, o.outage, from), h.record(stopToExit, exited.Sub(from), from))
}
