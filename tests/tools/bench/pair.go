package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A router is one third-party VRRP router of a pair.
type router interface {
	start() error
	stop() error // graceful shutdown
	processes() []*lab.Process
	// name returns the name under which the probe records this router's replies.
	name() string
	// active reports whether the router considers itself the VRRP master.
	active() (bool, error)
	// lowerPriority lowers the router's priority below its peer's, or restores it if lower is
	// false.
	lowerPriority(lower bool) error
	// clean removes the addresses and interfaces that a dead router left on its host.
	clean() error
}

// priorities holds the VRRP priorities of each pair. A backup waits for three advert intervals plus
// a skew time that shrinks as its priority rises, so high priorities give a faster takeover.
var priorities = map[string][2]int{nameKeepalived: {150, 100}, nameTuned: {253, 252}, nameFRR: {150, 100}}

// A pair is two VRRP routers. The first has the higher priority and normally holds the VIP.
type pair struct {
	lab       *lab.Lab
	hosts     []*lab.Host
	routers   []router
	probe     *lab.Probe
	fineProbe *lab.Probe
}

// A routerFactory creates a router without starting it.
type routerFactory = func(l *lab.Lab, h *lab.Host, priority int) (router, error)

// startPair starts two routers with the given priorities, and waits until the first holds the VIP.
func (b *benchmark) startPair(ctx context.Context, prios [2]int, newRouter routerFactory) (_ *pair, err error) {
	l, err := b.newLab()
	if err != nil {
		return nil, err
	}
	p := &pair{lab: l}
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	probeHost, err := l.AddHost("judge", 102)
	if err != nil {
		return nil, err
	}
	if p.probe, err = probeHost.StartProbe(lab.VIP4.Addr(), lab.DefaultPeriod, 0); err != nil {
		return nil, err
	}
	if p.fineProbe, err = startFineProbe(l); err != nil {
		return nil, err
	}
	for i, priority := range prios {
		h, err := l.AddHost(fmt.Sprintf("r%d", i+1), i+1)
		if err != nil {
			return nil, err
		}
		r, err := newRouter(l, h, priority)
		if err == nil {
			err = r.start()
		}
		if err != nil {
			return nil, err
		}
		p.hosts = append(p.hosts, h)
		p.routers = append(p.routers, r)
	}
	return p, p.settle(ctx)
}

func (p *pair) close() error { return p.lab.Close() }

// settle waits until the first router has been the only owner for stablePeriod.
func (p *pair) settle(ctx context.Context) error {
	for deadline := lab.Now().Add(settleTimeout); ; {
		to := lab.Now()
		from := to.Add(-stablePeriod)
		replies := p.probe.TraceBetween(from, to).Replies
		owners := lab.Owners(replies, from, to)
		active, err := p.routers[0].active()
		switch {
		case p.probe.Err() != nil || err != nil:
			return errors.Join(p.probe.Err(), err)
		case active && slices.Equal(owners, []string{p.routers[0].name()}) &&
			lab.Outage(replies, from, to).Length() < stablePeriod/2:
			return nil
		case to > deadline:
			return fmt.Errorf("after %v, VIP owners = %v with gaps of up to %v, want only %s and no gaps; logs are in %s",
				settleTimeout, owners, lab.Outage(replies, from, to).Length(), p.hosts[0].Name, p.lab.Dir())
		}
		if err := lab.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// runFault measures the outage until the fault is undone, and the time with two owners until the
// pair has recovered.
func (p *pair) runFault(ctx context.Context, fault string) (outcome, error) {
	if err := p.settle(ctx); err != nil {
		return outcome{}, err
	}
	from := lab.Now().Add(-4 * lab.DefaultPeriod)
	undo, err := p.inject(fault)
	if err == nil {
		err = lab.Sleep(ctx, faultDuration)
	}
	to := lab.Now()
	if undo != nil {
		err = errors.Join(err, undo())
	}
	if err != nil {
		return outcome{}, fmt.Errorf("%s: %w", fault, err)
	}
	if err := p.settle(ctx); err != nil {
		return outcome{}, fmt.Errorf("after %s: %w", fault, err)
	}
	t := p.probe.TraceBetween(from, lab.Now())
	return newOutcome(p.fineProbe, from, to, lab.TotalLength(lab.Overlaps([]lab.Trace{t})))
}

// inject injects a fault into the first router, and returns a function that undoes it. The fault
// names are those of lab.FaultTable.
func (p *pair) inject(fault string) (undo func() error, err error) {
	h := p.hosts[0]
	r := p.routers[0]
	each := func(f func(*lab.Process) error) func() error {
		return func() error { return forEach(r.processes(), f) }
	}
	restart := func() error { return errors.Join(r.clean(), r.start()) }
	switch fault {
	case "cut":
		return h.ClearLoss, h.Isolate()
	case "pull":
		return h.Replug, h.Unplug()
	case "kill":
		return restart, each((*lab.Process).Kill)()
	case "freeze":
		return each((*lab.Process).Thaw), each((*lab.Process).Freeze)()
	case "stop":
		return restart, r.stop()
	case "move":
		return func() error { return r.lowerPriority(false) }, r.lowerPriority(true)
	}
	return nil, fmt.Errorf("unknown fault %q", fault)
}

// forEach calls f for every process, even if a call fails.
func forEach(processes []*lab.Process, f func(*lab.Process) error) (err error) {
	for _, p := range processes {
		err = errors.Join(err, f(p))
	}
	return err
}

// A keepalived is a router that runs the installed keepalived.
type keepalived struct {
	host    *lab.Host
	program string // path of a copy to run instead; optional
	config  []lab.KeepalivedOptions
	track   string // path of the track file, whose value is added to the priority
	proc    *lab.Process
}

// startKeepalived starts a keepalived pair with one VRRP instance per group. The first group must
// contain the probed VIP.
func (b *benchmark) startKeepalived(
	ctx context.Context, heartbeat time.Duration, prios [2]int, groups [][]netip.Prefix,
) (*pair, error) {
	return b.startPair(ctx, prios, func(l *lab.Lab, h *lab.Host, priority int) (router, error) {
		k := &keepalived{host: h, track: filepath.Join(l.Dir(), h.Name+"-track")}
		for i, addrs := range groups {
			k.config = append(k.config, lab.KeepalivedOptions{
				Priority: priority,
				VRID:     1 + i,
				Interval: heartbeat,
				VIPs:     addrs,
			})
		}
		k.config[0].TrackFile = k.track
		return k, nil
	})
}

func (k *keepalived) start() (err error) {
	k.proc, err = k.host.RunKeepalivedFrom(cmp.Or(k.program, "keepalived"),
		lab.KeepalivedConfig(k.host.Name, k.config...))
	return err
}

func (k *keepalived) stop() error { return k.proc.Stop(10 * time.Second) }

func (k *keepalived) name() string { return k.host.Name }

// active always returns true, because the probe's replies already identify the master.
func (k *keepalived) active() (bool, error) { return true, nil }

func (k *keepalived) processes() []*lab.Process { return []*lab.Process{k.proc} }

func (k *keepalived) lowerPriority(lower bool) error {
	add := "0\n"
	if lower {
		add = "-100\n"
	}
	return os.WriteFile(k.track, []byte(add), 0o644)
}

func (k *keepalived) clean() error {
	for _, c := range k.config {
		for _, a := range c.VIPs {
			// Ignore the error: after a graceful stop the address is already gone.
			_ = exec.Command("ip", "-n", k.host.Namespace(), "addr", "del", a.String(), "dev", "eth0").Run()
		}
	}
	return nil
}
