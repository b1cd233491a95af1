package main

import (
	"context"
	"errors"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	cableTitle = "cable"
	// maxCableRuns ends the part early if it has the whole time budget to itself.
	maxCableRuns = 10

	nameOwnerFollows = "quorate with `second_network`"
	nameOwnerLeads   = "the same, and the owner is the Raft leader"
)

// cable measures the downtime when the owner's cable is pulled and a second network remains.
func (b *benchmark) cable(ctx context.Context, until time.Time) error {
	all := []namedContender{
		{name: nameOwnerFollows, contender: twoNetworks{b, false}},
		{name: nameOwnerLeads, contender: twoNetworks{b, true}},
	}
	var results report
	defer func() { b.Cable = results.Series }()
	for n := 1; n <= b.minRuns || n <= maxCableRuns && time.Now().Before(until); n++ {
		for _, c := range all {
			if err := results.measureFault(ctx, c, "pull", baseHeartbeat); err != nil {
				return err
			}
		}
		b.logf("  finished run %d", n)
	}
	return nil
}

// twoNetworks is quorate with a second network. Each fault gets a new cluster: Raft's connections stay
// on the second network once they have moved there, which would make later runs easier.
type twoNetworks struct {
	benchmark  *benchmark
	ownerLeads bool
}

func (twoNetworks) close() error { return nil }

func (t twoNetworks) runFault(ctx context.Context, fault string) (o outcome, err error) {
	lease := (3 * quorateHeartbeat(baseHeartbeat)).Round(time.Millisecond)
	q, err := t.benchmark.startCluster(ctx, lab.ClusterOptions{Lease: lease, SecondNetwork: true})
	if err != nil {
		return o, err
	}
	defer func() { err = errors.Join(err, q.close()) }()
	if err := q.ArrangeOwner(ctx, t.ownerLeads); err != nil {
		return o, err
	}
	if err := lab.Sleep(ctx, stablePeriod); err != nil { // lets the fine probe start
		return o, err
	}
	return q.runFault(ctx, fault)
}

func (r *report) cableTable() string {
	if len(r.Cable) == 0 {
		return ""
	}
	rows := [][]string{{"Setup", "Downtime"}}
	for _, s := range r.Cable {
		rows = append(rows, []string{s.Who, r.cell(&s)})
	}
	return markdownTable(rows)
}

func (r *report) cableRuns() string {
	if len(r.Cable) == 0 {
		return ""
	}
	return pluralize(len(r.Cable[0].Values), "run")
}
