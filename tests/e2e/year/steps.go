package year

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/quorate/quorate/tests/e2e/lab"
)

// A step is a part of an event. It returns when that part is over.
type step func(context.Context, *Site) error

// A role identifies a host by its function before the event.
type role int

const (
	owner role = iota
	standby
	witness // runs nothing at a site with keepalived
)

var allRoles = []role{owner, standby, witness}

// each calls f for the hosts with the given roles that are on.
func (s *Site) each(roles []role, f func(*host) error) (err error) {
	for _, r := range roles {
		if h := s.hosts[r]; !h.isOff {
			err = errors.Join(err, f(h))
		}
	}
	return err
}

func wait(d time.Duration) step {
	return func(ctx context.Context, _ *Site) error { return lab.Sleep(ctx, d) }
}

// pause imitates paused virtual machines whose clocks keep running.
func pause(d time.Duration, roles ...role) step {
	return func(ctx context.Context, s *Site) error {
		return errors.Join(s.each(roles, (*host).suspend), lab.Sleep(ctx, d), s.each(roles, (*host).resume))
	}
}

// stealCPU lets the owner's daemon run for 20 ms at a time, with waits of 100 ms on average. The
// waits are the same in every run.
func stealCPU(d time.Duration) step {
	const slice, meanWait = 20 * time.Millisecond, 100 * time.Millisecond
	return func(ctx context.Context, s *Site) (err error) {
		daemon := s.hosts[owner].daemon
		random := rand.New(rand.NewPCG(7, 7))
		for end := time.Now().Add(d); err == nil && time.Now().Before(end); {
			stolen := time.Duration(random.ExpFloat64() * float64(meanWait))
			err = errors.Join(daemon.Freeze(), lab.Sleep(ctx, stolen), daemon.Thaw(), lab.Sleep(ctx, slice))
		}
		return err
	}
}

// stallSwitch drops all frames of the three hosts, which keep their carrier.
func stallSwitch(d time.Duration) step {
	return func(ctx context.Context, s *Site) error {
		return errors.Join(s.each(allRoles, (*host).DisablePort), lab.Sleep(ctx, d),
			s.each(allRoles, (*host).EnablePort))
	}
}

// rebootSwitch takes the carrier from the three hosts.
func rebootSwitch(d time.Duration) step {
	return func(ctx context.Context, s *Site) error {
		return errors.Join(s.each(allRoles, (*host).Unplug), lab.Sleep(ctx, d), s.each(allRoles, (*host).Replug))
	}
}

// partition drops the frames between the owner and the standby. Both still reach the witness and
// the client.
func partition(d time.Duration) step {
	return func(ctx context.Context, s *Site) error {
		a, b := s.hosts[owner].Host, s.hosts[standby].Host
		return errors.Join(s.lab.Block(a, b), s.lab.Block(b, a), lab.Sleep(ctx, d),
			s.lab.Unblock(a, b), s.lab.Unblock(b, a))
	}
}

// killDaemon kills all processes of the owner's daemon, and starts it again.
func killDaemon(ctx context.Context, s *Site) error {
	h := s.hosts[owner]
	if err := errors.Join(h.daemon.Kill(), lab.Sleep(ctx, s.contender.restartDelay())); err != nil {
		return err
	}
	return h.startDaemon()
}

// cutPower stops the hosts at the same moment, so that none notices the end of another.
func cutPower(roles ...role) step {
	return func(_ context.Context, s *Site) error {
		return errors.Join(s.each(roles, (*host).suspend), s.each(roles, (*host).powerOff))
	}
}

// blackout cuts the power of all hosts, and waits for a second.
func blackout(ctx context.Context, s *Site) error {
	return errors.Join(cutPower(allRoles...)(ctx, s), lab.Sleep(ctx, time.Second))
}

// shutDown stops a server's daemon cleanly, and then turns the server off.
func shutDown(r role) step {
	return func(ctx context.Context, s *Site) error {
		return errors.Join(s.hosts[r].stopDaemon(), cutPower(r)(ctx, s))
	}
}

// boot turns on those of the hosts that are off, and then starts their daemons together.
func boot(roles ...role) step {
	return func(ctx context.Context, s *Site) error {
		var booted []role
		for _, r := range roles {
			if h := s.hosts[r]; h.isOff {
				if err := h.powerOn(ctx); err != nil {
					return err
				}
				booted = append(booted, r)
			}
		}
		return s.each(booted, (*host).startDaemon)
	}
}
