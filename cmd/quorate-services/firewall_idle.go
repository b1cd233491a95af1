package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/google/nftables"

	"github.com/quorate/quorate/internal/util/nftable"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// idleLease is how long a port is refused after the API server has confirmed that it is idle.
	idleLease   = 10 * time.Second
	idleRenewal = 4 * time.Second
	// idleBatchDelay limits the work during a burst of changes to endpoints.
	idleBatchDelay = 10 * time.Millisecond
)

// An idleGuard refuses connections to idle ports, which are those whose Services have no endpoint
// to forward to. kube-proxy refuses them only after NAT, when a hostPort may have taken them.
//
// To refuse a Service that has recovered would be worse than to let the hostPort answer. A port is
// therefore refused only while both the cache and the API server say that it is idle, and the
// kernel opens it when the guard stops renewing the lease.
type idleGuard struct {
	cached func() portBackends
	fetch  func(context.Context, portBackends) (portBackends, error)
	// write makes the ports the refused ones. Unless renew is set, it may keep their leases.
	write func(ports map[vipPort]bool, lease time.Duration, renew bool) error

	asked     map[vipPort]bool // the ports in the last request to the API server
	askedAt   time.Time
	confirmed map[vipPort]bool
	leaseEnd  time.Time
}

// guardIdlePorts runs an idleGuard until ctx is canceled. It is independent of the reconcile
// passes, because a slow pass must not delay the first connections to a new endpoint.
func (c *controller) guardIdlePorts(ctx context.Context) {
	table := idleTable{nftable.New(nftables.TableFamilyINet, firewallTable)}
	// Only the node that holds a VIP guards it, or one idle Service would make every node poll the API server.
	localBackends := func() portBackends { return c.onThisHost(c.refreshBackends()) }
	g := &idleGuard{cached: localBackends, fetch: c.fetchBackends, write: table.write}
	for syncx.Sleep(ctx, idleBatchDelay) {
		if err := g.update(ctx); ctx.Err() == nil {
			c.logLimited("refuse connections to Services without endpoints", err)
		}
		select {
		case <-ctx.Done():
		case <-c.portWatch.changed:
		case <-time.After(portWatchInterval):
		}
	}
	c.logLimited("open the ports of Services without endpoints", table.write(nil, 0, false))
}

// update opens the ports that are no longer idle, and then refuses or renews the others if due.
func (g *idleGuard) update(ctx context.Context) error {
	idle := g.cached()
	maps.DeleteFunc(idle, func(_ vipPort, b backend) bool { return b.serving })
	isNotIdle := func(p vipPort, _ bool) bool { return idle[p].services == nil }
	maps.DeleteFunc(g.asked, isNotIdle)
	maps.DeleteFunc(g.confirmed, isNotIdle)
	remaining := time.Until(g.leaseEnd)
	if remaining <= 0 {
		g.confirmed = nil
	}
	err := g.write(g.confirmed, remaining, false)
	due := len(idle) > len(g.asked) || len(idle) > 0 && time.Since(g.askedAt) >= idleRenewal
	if err != nil || !due {
		return err
	}
	return g.renew(ctx, idle)
}

// renew refuses those of the idle ports that the API server confirms.
func (g *idleGuard) renew(ctx context.Context, idle portBackends) error {
	g.askedAt = time.Now()
	g.asked = map[vipPort]bool{}
	for p := range idle {
		g.asked[p] = true
	}
	current, err := g.fetch(ctx, idle)
	if err != nil {
		return err
	}
	g.confirmed = map[vipPort]bool{}
	for p, b := range current {
		if !b.serving {
			g.confirmed[p] = true
		}
	}
	g.leaseEnd = g.askedAt.Add(idleLease)
	return g.write(g.confirmed, time.Until(g.leaseEnd), true)
}

// An idleTable writes the sets of idle ports in the firewall's table.
type idleTable struct{ *nftable.Table }

func (t idleTable) write(ports map[vipPort]bool, lease time.Duration, renew bool) (err error) {
	for _, f := range tableFamilies {
		want := f.portKeys(ports)
		have, readErr := t.ReadKeys(f.idleSet)
		err = errors.Join(err, readErr)
		// The set does not exist before the firewall has its first VIP.
		if have == nil || maps.Equal(have, want) && (!renew || len(want) == 0) {
			continue
		}
		if leaseErr := t.Lease(f.idleSet, want, lease); leaseErr != nil {
			err = errors.Join(err, fmt.Errorf("write set %s: %w", f.idleSet, leaseErr))
		}
	}
	return err
}
