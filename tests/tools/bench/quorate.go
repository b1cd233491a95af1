package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	period  = time.Millisecond // between two questions of the fine probe
	hold    = time.Second      // how long a fault lasts
	steady  = time.Second      // one owner for so long, and all is well again
	settled = time.Minute      // the longest that this may take
)

// An outcome is what the probe saw of one fault.
type outcome struct {
	outage    time.Duration // the longest time without an answer
	twoOwners time.Duration
	blind     time.Duration // the longest time in which the probe itself asked nothing
}

// fineProbe asks so often that it measures an outage to a millisecond. Who answered, and whether
// two did, is for the lab's own probe to say: an answer that is late by 32 questions is taken for
// one to a later question.
func fineProbe(l *lab.Lab) (*lab.Probe, error) {
	h, err := l.AddHost("stopwatch", 106)
	if err != nil {
		return nil, err
	}
	return h.StartProbe(lab.VIP4.Addr(), period, 1)
}

// seen returns what the fine probe saw in a window, beside the time with two owners.
func seen(p *lab.Probe, from, to lab.Instant, twoOwners time.Duration) (outcome, error) {
	t := p.TraceBetween(from, to)
	return outcome{lab.Outage(t.Replies, from, to).Length(), twoOwners, lab.LongestProbeGap(t, from, to).Length()},
		p.Err()
}

// A contender is some hosts of which one has the address.
type contender interface {
	// try does a fault of the lab's table to that host, undoes it, and waits until all is well
	// again.
	try(ctx context.Context, fault string) (outcome, error)
	close() error
}

// quorate is a cluster of three.
type quorate struct {
	*lab.Cluster
	fine *lab.Probe
}

// startQuorate forms a cluster; the lease is three heartbeats of the others, which wait for so
// many.
func (b *run) startQuorate(ctx context.Context, heartbeat time.Duration, groups string) (*quorate, error) {
	l, err := b.newLab()
	if err != nil {
		return nil, err
	}
	c, err := lab.StartCluster(ctx, l, lab.ClusterOptions{
		Binary:       b.binary,
		Lease:        (3 * heartbeat).Round(time.Millisecond),
		Nice:         lab.PackagedNice,
		StablePeriod: steady,
		ExtraGroups:  groups,
	})
	if err != nil {
		return nil, errors.Join(fmt.Errorf("start quorate: %w", err), l.Close())
	}
	fine, err := fineProbe(l)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return &quorate{c, fine}, nil
}

func (q *quorate) close() error { return q.Lab.Close() }

func (q *quorate) try(ctx context.Context, fault string) (outcome, error) {
	f, ok := lab.FaultByName(fault)
	if !ok {
		return outcome{}, fmt.Errorf("the lab has no fault %q", fault)
	}
	row, err := q.RunFault(ctx, f.WithDuration(hold))
	o, perr := q.judged(row.Verdict)
	return o, errors.Join(err, perr)
}

// judged adds the fine probe's outage to a verdict. Of two owners it keeps the evidence beside the
// daemons' logs.
func (q *quorate) judged(v lab.Verdict) (outcome, error) {
	o, err := seen(q.fine, v.From, v.To, v.TwoOwners)
	if v.TwoOwners == 0 {
		return o, err
	}
	text, jerr := json.MarshalIndent(map[string]any{
		"verdict": v,
		"trace":   q.Probes4[0].TraceBetween(v.From, v.To),
	}, "", "\t")
	path := filepath.Join(q.Lab.Dir(), fmt.Sprintf("two-owners-%d.json", v.From))
	return o, errors.Join(err, jerr, os.WriteFile(path, text, 0o644))
}
