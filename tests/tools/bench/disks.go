package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
	"github.com/quorate/quorate/tests/testutil/eventually"
)

const (
	disksTitle = "disks"
	// maxDiskRuns ends the part early if it has the whole time budget to itself.
	maxDiskRuns = 20
	// diskSyncDelay is added to each sync. disks.tmpl states it.
	diskSyncDelay = 50 * time.Millisecond
)

// diskLeases are the leases of the clusters on slow disks.
var diskLeases = []time.Duration{lab.DefaultLease, 3 * time.Second}

// powerCut makes the host of the leading owner disappear, so that not even its kernel resets a
// connection. The host returns only after the others have recovered, because it could help them.
var powerCut = lab.Fault{
	Name:        "power-cut",
	Description: "power cut",
	Target:      lab.TargetOwnerLeader,
	Effect:      lab.UnboundedOutage,
	Inject: func(_ context.Context, inj *lab.Injection) (func() error, error) {
		n := inj.Node
		powerOn := func() error { return errors.Join(n.Host.ClearLoss(), n.Start()) }
		if err := n.Host.Isolate(); err != nil {
			return nil, err
		}
		return powerOn, n.Process().Kill()
	},
	During: func(ctx context.Context, inj *lab.Injection) error {
		return inj.Cluster.Without(inj.Node).WaitHealthy(ctx, eventually.Slack)
	},
}

// disks measures the downtime on slow disks when the owner, which is also the Raft leader, loses
// power. No run is discarded, because the maximum matters and a stalled probe hardly changes it.
func (b *benchmark) disks(ctx context.Context, until time.Time) (err error) {
	var clusters []*quorate
	var results report
	defer func() {
		b.Disks = results.Series
		for _, q := range clusters {
			err = errors.Join(err, q.close())
		}
	}()
	for _, lease := range diskLeases {
		// The default advert interval is too short for the longer lease.
		q, err := b.startCluster(ctx, lab.ClusterOptions{Lease: lease, SyncDelay: diskSyncDelay, WithoutVRRP: true})
		if err != nil {
			return err
		}
		clusters = append(clusters, q)
	}
	for n := 1; n <= b.minRuns || n <= maxDiskRuns && time.Now().Before(until); n++ {
		for _, q := range clusters {
			who := fmt.Sprintf("`lease: %v`", q.Options().Lease)
			o, err := q.cutPower(ctx)
			if err != nil {
				return fmt.Errorf("%s: %w", who, err)
			}
			results.add(Series{Who: who, What: powerCut.Name, Size: 1}, millis(o.outage), millis(o.twoOwners))
			b.logf("  run %d, %s: down for %s", n, who, formatValue(millis(o.outage), "ms"))
		}
	}
	return nil
}

// cutPower waits until the cluster tolerates a failure, and injects powerCut at a random point
// between two renewals.
func (q *quorate) cutPower(ctx context.Context) (outcome, error) {
	if err := q.ArrangeOwner(ctx, true); err != nil {
		return outcome{}, err
	}
	if err := q.waitReady(ctx); err != nil {
		return outcome{}, err
	}
	renewInterval := q.Options().Lease / 4
	if err := lab.Sleep(ctx, stablePeriod+rand.N(renewInterval)); err != nil { // also lets the fine probe start
		return outcome{}, err
	}
	result, err := q.RunFault(ctx, powerCut)
	o, probeErr := q.outcomeOf(result.Verdict)
	return o, errors.Join(err, probeErr)
}

// waitReady waits until every node confirms leases, which a restarted one does only after a lease.
func (q *quorate) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for _, n := range q.Nodes {
		for {
			st, err := n.APIStatus(ctx)
			if err == nil && st.Ready {
				break
			}
			if sleepErr := lab.Sleep(ctx, 100*time.Millisecond); sleepErr != nil {
				return fmt.Errorf("wait until %s is ready: %w", n.Name, errors.Join(sleepErr, err))
			}
		}
	}
	return nil
}

func (r *report) diskTable() string {
	if len(r.Disks) == 0 {
		return ""
	}
	rows := [][]string{{"Setting", "Median downtime", "Maximum"}}
	for _, s := range r.Disks {
		rows = append(rows, []string{s.Who, formatValue(s.median(), "ms"), formatValue(slices.Max(s.Values), "ms")})
	}
	return markdownTable(rows)
}

func (r *report) diskRuns() string {
	if len(r.Disks) == 0 {
		return ""
	}
	return pluralize(len(r.Disks[0].Values), "run")
}
