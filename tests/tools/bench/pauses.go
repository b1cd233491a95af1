package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

const (
	// pausesTitle selects this part with -only.
	pausesTitle = "pauses"
	// pausesBudget is the time after which no further round of disturbances should end.
	pausesBudget = 4 * time.Minute
	// sustained is how long packet loss and memory pressure last.
	sustained = 15 * time.Second
	// echoInterval is the time between two messages on the client's connection.
	echoInterval = 10 * time.Millisecond
	// hungAfter is how long a connection may stay silent after a disturbance before it counts as
	// lost. It exceeds TCP's retransmission backoff after the longest pause.
	hungAfter = 20 * time.Second
)

// A disturbance is a temporary problem in which no host fails. run returns when it is over.
type disturbance struct {
	name string
	run  func(ctx context.Context, s *site, owner member) error
}

var disturbances = []disturbance{
	{"the owner's VM is paused for 0.4 s", pauseOwner(400 * time.Millisecond)},
	{"the owner's VM is paused for 1.5 s", pauseOwner(1500 * time.Millisecond)},
	{"the owner's VM is paused for 3 s", pauseOwner(3 * time.Second)},
	{"the owner's daemon stalls for 1 s", stallDaemon},
	{"60 % of the packets to the owner are lost for 15 s", losePackets},
	{"the owner is under memory pressure for 15 s", evictPages},
	{"all other hosts are paused for 1.5 s", pauseOthers},
}

func pauseOwner(d time.Duration) func(context.Context, *site, member) error {
	return func(ctx context.Context, _ *site, owner member) error { return pauseHosts(ctx, d, owner) }
}

func pauseOthers(ctx context.Context, s *site, owner member) error {
	others := slices.DeleteFunc(slices.Clone(s.members), func(m member) bool { return m == owner })
	return pauseHosts(ctx, 1500*time.Millisecond, others...)
}

// pauseHosts imitates paused virtual machines whose clocks keep running: the daemons stop, and no
// frame passes in either direction.
func pauseHosts(ctx context.Context, d time.Duration, members ...member) error {
	errs := make([]error, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		wg.Go(func() {
			errs[i] = errors.Join(m.host.Isolate(), m.daemon.Freeze(), lab.Sleep(ctx, d), m.host.ClearLoss(),
				m.daemon.Thaw())
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func stallDaemon(ctx context.Context, _ *site, owner member) error {
	return errors.Join(owner.daemon.Freeze(), lab.Sleep(ctx, time.Second), owner.daemon.Thaw())
}

// losePackets drops packets from the other hosts to the owner. The loss follows the VIP, as it does
// in a flood.
func losePackets(ctx context.Context, s *site, owner member) error {
	const percent = 60
	var hosts []*lab.Host
	for _, m := range s.members {
		hosts = append(hosts, m.host)
	}
	err := s.lab.SetLossTowards(owner.host, hosts, percent)
	for end := time.Now().Add(sustained); err == nil && time.Now().Before(end); {
		err = lab.Sleep(ctx, 200*time.Millisecond)
		if now, ok := s.owner(); err == nil && ok && now != owner {
			owner = now
			err = s.lab.SetLossTowards(owner.host, hosts, percent)
		}
	}
	return errors.Join(err, s.lab.SetLossTowards(owner.host, hosts, 0))
}

// evictPages repeatedly drops the owner's program from memory while its disk is busy.
func evictPages(ctx context.Context, s *site, owner member) error {
	const evictions = 3
	readers, err := s.disk.Congest(owner.host, owner.daemon)
	if err != nil {
		return err
	}
	for i := 0; i < evictions && err == nil; i++ {
		err = errors.Join(owner.daemon.EvictProgram(), lab.Sleep(ctx, sustained/evictions))
	}
	if !readers.Running() {
		err = errors.Join(err, fmt.Errorf("the readers that keep the disk busy have exited; see %s", readers.Log))
	}
	return errors.Join(err, readers.Kill())
}

// A pauseTrial is what a client saw of one disturbance.
type pauseTrial struct {
	Who         string  `json:"who"`
	What        string  `json:"what"`
	Survived    bool    `json:"survived"` // the open connection
	Moved       bool    `json:"moved"`    // another host answered for the VIP
	DowntimeMS  float64 `json:"downtime_ms"`
	TwoOwnersMS float64 `json:"two_owners_ms"`
}

// pauses subjects all sites to rounds of all disturbances. The sites are mostly idle and share
// nothing but the CPU, so they run in parallel. They start and stop while nothing is measured,
// because creating and deleting interfaces holds a global kernel lock.
func (b *benchmark) pauses(ctx context.Context, until time.Time) (err error) {
	if latest := time.Now().Add(pausesBudget); until.After(latest) {
		until = latest
	}
	var sites []*site
	defer func() {
		for _, s := range sites {
			err = errors.Join(err, s.lab.Close())
		}
	}()
	for _, c := range pauseContenders {
		s, err := b.startSite(ctx, c)
		if err != nil {
			return fmt.Errorf("start %s: %w", c.name, err)
		}
		sites = append(sites, s)
	}
	for round := 1; ; round++ {
		began := time.Now()
		if err := b.pauseRound(ctx, sites); err != nil {
			return err
		}
		b.logf("  finished run %d", round)
		if time.Until(until) < time.Since(began) {
			return nil
		}
	}
}

// pauseRound subjects each site to each disturbance once.
func (b *benchmark) pauseRound(ctx context.Context, sites []*site) error {
	trials, errs := inParallel(sites, func(s *site) (done []pauseTrial, _ error) {
		for _, d := range disturbances {
			trial, err := s.runTrial(ctx, d)
			if err != nil {
				return done, fmt.Errorf("%s, %s: %w", s.name, d.name, err)
			}
			done = append(done, trial)
		}
		return done, nil
	})
	b.Pauses = append(b.Pauses, slices.Concat(trials...)...)
	return errors.Join(errs...)
}

// runTrial runs a disturbance while a client uses a connection to the VIP.
func (s *site) runTrial(ctx context.Context, d disturbance) (pauseTrial, error) {
	trial := pauseTrial{Who: s.name, What: d.name}
	if s.awaitDrained != nil {
		if err := s.awaitDrained(ctx); err != nil {
			return trial, err
		}
	}
	owner, ok := s.owner()
	if !ok {
		return trial, errors.New("the VIP is down before the disturbance")
	}
	conn, err := connectToVIP(ctx, s.client)
	if err != nil {
		return trial, err
	}
	defer func() { _ = conn.Close() }() // a failure is a result, which survives reports
	from := lab.Now()
	if err := d.run(ctx, s, owner); err != nil {
		return trial, err
	}
	// Settle first, because a failback can also break the connection.
	if err := errors.Join(lab.Sleep(ctx, stablePeriod), s.settle(ctx)); err != nil {
		return trial, err
	}
	trial.Survived = survives(ctx, conn)
	to := lab.Now()
	trace := s.probe.TraceBetween(from, to)
	trial.Moved = slices.ContainsFunc(trace.Replies, func(r lab.Reply) bool { return r.Host != owner.host.Name })
	trial.DowntimeMS = millis(lab.Outage(trace.Replies, from, to).Length())
	trial.TwoOwnersMS = millis(lab.TotalLength(lab.Overlaps([]lab.Trace{trace})))
	return trial, errors.Join(ctx.Err(), s.probe.Err())
}

// connectToVIP opens a connection from client to the VIP, and waits until it has carried data.
func connectToVIP(ctx context.Context, client *lab.Host) (*lab.TCPStreams, error) {
	// After two VRRP masters, the client's ARP cache can still name the one that stepped down.
	flush := exec.CommandContext(ctx, "ip", "-n", client.Namespace(), "neigh", "flush", "to", lab.VIP4.Addr().String())
	if out, err := flush.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("flush the client's ARP cache: %w: %s", err, out)
	}
	conn, err := client.StartStreams([]netip.Addr{lab.VIP4.Addr()}, 1, 1, echoInterval)
	if err != nil {
		return nil, err
	}
	if !survives(ctx, conn) {
		return nil, errors.Join(errors.New("the connection failed before the disturbance"), conn.Close())
	}
	return conn, nil
}

// survives reports whether the connection echoes further data.
func survives(ctx context.Context, conn *lab.TCPStreams) bool {
	const messages = 20
	want := conn.BytesEchoed.Load() + messages
	for end := time.Now().Add(hungAfter); conn.BytesEchoed.Load() < want; {
		if conn.NumFailed() > 0 || time.Now().After(end) || lab.Sleep(ctx, echoInterval) != nil {
			return false
		}
	}
	return true
}
