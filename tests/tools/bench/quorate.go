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
	fineProbeInterval = time.Millisecond // between two ARP requests of the fine probe
	faultDuration     = time.Second
	stablePeriod      = time.Second // a contender has recovered after this long with one owner
	settleTimeout     = time.Minute // maximum time for recovery
	// helloPeriod is how long a new cluster is given to exchange hellos on the VIP's LAN. It keeps
	// no connections before that.
	helloPeriod = 3 * time.Second
)

// An outcome is the probes' measurement of one fault.
type outcome struct {
	outage    time.Duration // longest time without a reply
	twoOwners time.Duration
	probeGap  time.Duration // longest time in which the probe itself sent no request
}

// startFineProbe starts a probe that measures outages with a resolution of 1 ms. It cannot detect
// two owners, because it attributes a reply that is 32 requests late to a later request. The lab's
// standard probe is used for that.
func startFineProbe(l *lab.Lab) (*lab.Probe, error) {
	h, err := l.AddHost("stopwatch", 106)
	if err != nil {
		return nil, err
	}
	return h.StartProbe(lab.VIP4.Addr(), fineProbeInterval, 1)
}

// newOutcome combines the fine probe's measurements in [from, to] with the time with two owners.
func newOutcome(p *lab.Probe, from, to lab.Instant, twoOwners time.Duration) (outcome, error) {
	t := p.TraceBetween(from, to)
	return outcome{lab.Outage(t.Replies, from, to).Length(), twoOwners, lab.LongestProbeGap(t, from, to).Length()},
		p.Err()
}

// A contender is a set of hosts that run one of the compared products and share a VIP.
type contender interface {
	// runFault injects a fault from lab.FaultTable on the owner, undoes it, and waits for recovery.
	runFault(ctx context.Context, fault string) (outcome, error)
	close() error
}

// quorate is a three-node quorate cluster.
type quorate struct {
	*lab.Cluster
	fineProbe *lab.Probe
}

// startQuorate forms a cluster with a lease of three heartbeats, because a VRRP backup waits for
// three missed adverts.
func (b *benchmark) startQuorate(ctx context.Context, heartbeat time.Duration, groups string) (*quorate, error) {
	return b.startCluster(ctx, lab.ClusterOptions{Lease: (3 * heartbeat).Round(time.Millisecond), ExtraGroups: groups})
}

// startCluster forms a cluster of the benchmarked binary in a new lab, and starts the fine probe.
func (b *benchmark) startCluster(ctx context.Context, opt lab.ClusterOptions) (*quorate, error) {
	return b.startPreparedCluster(ctx, opt, func(*lab.Host) error { return nil })
}

// startPreparedCluster is like startCluster, but calls prepare for each node's host before the
// daemons start.
func (b *benchmark) startPreparedCluster(
	ctx context.Context, opt lab.ClusterOptions, prepare func(*lab.Host) error,
) (*quorate, error) {
	l, err := b.newLab()
	if err != nil {
		return nil, err
	}
	opt.Binary = b.binary
	opt.Nice = lab.PackagedNice
	opt.TimerSlack = lab.PackagedTimerSlack
	opt.StablePeriod = stablePeriod
	c, err := lab.NewCluster(ctx, l, opt)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	for _, n := range c.Nodes {
		if err := prepare(n.Host); err != nil {
			return nil, errors.Join(err, l.Close())
		}
	}
	if err := c.Form(ctx); err != nil {
		return nil, errors.Join(fmt.Errorf("start quorate: %w", err), l.Close())
	}
	fine, err := startFineProbe(l)
	if err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return &quorate{c, fine}, nil
}

func (q *quorate) close() error { return q.Lab.Close() }

func (q *quorate) runFault(ctx context.Context, fault string) (outcome, error) {
	f, ok := lab.FaultByName(fault)
	if !ok {
		return outcome{}, fmt.Errorf("unknown fault %q", fault)
	}
	row, err := q.RunFault(ctx, f.WithDuration(faultDuration))
	o, perr := q.outcomeOf(row.Verdict)
	return o, errors.Join(err, perr)
}

// outcomeOf combines a verdict with the outage that the fine probe measured. If there were two
// owners, it saves the probe's trace in the directory of the daemons' logs.
func (q *quorate) outcomeOf(v lab.Verdict) (outcome, error) {
	o, err := newOutcome(q.fineProbe, v.From, v.To, v.TwoOwners)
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
