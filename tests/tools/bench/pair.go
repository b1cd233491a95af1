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

// A router is one VRRP router of a pair, as others make them.
type router interface {
	start() error
	stop() error // cleanly
	processes() []*lab.Process
	// name is who answers for it, as the probe has it.
	name() string
	// active reports whether the router itself says that it has the address.
	active() (bool, error)
	// lower has the router say that it is worse than the other, or no longer so.
	lower(yes bool) error
	// clean takes off the host what a dead router has left there.
	clean() error
}

// Priorities of two routers. The backup of keepalived waits for three adverts, and then the longer
// the lower its priority is. Who wants a quick takeover gives both a high one.
var priorities = map[string][2]int{theirs: {150, 100}, tuned: {253, 252}, frr: {150, 100}}

// A pair is two routers. The first has the higher priority, and the address whenever all is well.
type pair struct {
	lab     *lab.Lab
	hosts   []*lab.Host
	routers []router
	probe   *lab.Probe
	fine    *lab.Probe
}

// A maker makes a router that is not started yet.
type maker = func(l *lab.Lab, h *lab.Host, priority int) (router, error)

// startPair starts two routers.
func (b *run) startPair(ctx context.Context, of [2]int, make maker) (_ *pair, err error) {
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
	judge, err := l.AddHost("judge", 102)
	if err != nil {
		return nil, err
	}
	if p.probe, err = judge.StartProbe(lab.VIP4.Addr(), lab.DefaultPeriod, 0); err != nil {
		return nil, err
	}
	if p.fine, err = fineProbe(l); err != nil {
		return nil, err
	}
	for i, priority := range of {
		h, err := l.AddHost(fmt.Sprintf("r%d", i+1), i+1)
		if err != nil {
			return nil, err
		}
		r, err := make(l, h, priority)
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

// settle waits until the first alone has answered for a while.
func (p *pair) settle(ctx context.Context) error {
	for deadline := lab.Now().Add(settled); ; {
		to := lab.Now()
		from := to.Add(-steady)
		answers := p.probe.TraceBetween(from, to).Replies
		owners := lab.Owners(answers, from, to)
		active, err := p.routers[0].active()
		switch {
		case p.probe.Err() != nil || err != nil:
			return errors.Join(p.probe.Err(), err)
		case active && slices.Equal(owners, []string{p.routers[0].name()}) &&
			lab.Outage(answers, from, to).Length() < steady/2:
			return nil
		case to > deadline:
			return fmt.Errorf("after %v %v answered, with gaps of up to %v, and not %s alone; logs are in %s",
				settled, owners, lab.Outage(answers, from, to).Length(), p.hosts[0].Name, p.lab.Dir())
		}
		if err := lab.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// try judges the outage until the fault is undone, and two owners until all is well again.
func (p *pair) try(ctx context.Context, fault string) (outcome, error) {
	if err := p.settle(ctx); err != nil {
		return outcome{}, err
	}
	from := lab.Now().Add(-4 * lab.DefaultPeriod)
	undo, err := p.do(fault)
	if err == nil {
		err = lab.Sleep(ctx, hold)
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
	return seen(p.fine, from, to, lab.TotalLength(lab.Overlaps([]lab.Trace{t})))
}

// do does a fault to the first and returns how it is undone. The names are those of the lab's
// table.
func (p *pair) do(fault string) (undo func() error, err error) {
	h := p.hosts[0]
	r := p.routers[0]
	each := func(f func(*lab.Process) error) func() error {
		return func() (err error) {
			for _, proc := range r.processes() {
				err = errors.Join(err, f(proc))
			}
			return err
		}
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
		return func() error { return r.lower(false) }, r.lower(true)
	}
	return nil, fmt.Errorf("no router knows the fault %q", fault)
}

// A keepalived is the machine's.
type keepalived struct {
	host    *lab.Host
	program string // path of a copy to run instead; optional
	config  []lab.KeepalivedOptions
	track   string // path of the number that is added to its priority
	proc    *lab.Process
}

// startKeepalived starts a pair with these groups, each an instance of its own. The first has the
// address that is probed.
func (b *run) startKeepalived(
	ctx context.Context, heartbeat time.Duration, of [2]int, groups [][]netip.Prefix,
) (*pair, error) {
	return b.startPair(ctx, of, func(l *lab.Lab, h *lab.Host, priority int) (router, error) {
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

func (k *keepalived) active() (bool, error) { return true, nil } // its answers tell

func (k *keepalived) processes() []*lab.Process { return []*lab.Process{k.proc} }

func (k *keepalived) lower(yes bool) error {
	add := "0\n"
	if yes {
		add = "-100\n"
	}
	return os.WriteFile(k.track, []byte(add), 0o644)
}

func (k *keepalived) clean() error {
	for _, c := range k.config {
		for _, a := range c.VIPs {
			// After a clean stop it is gone, which is what ip complains of.
			_ = exec.Command("ip", "-n", k.host.Namespace(), "addr", "del", a.String(), "dev", "eth0").Run()
		}
	}
	return nil
}
