package firewall

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/google/nftables"

	"github.com/quorate/quorate/internal/util/nftable"
)

const (
	// idleLease is how long a port is refused after the API server has confirmed that it is idle.
	idleLease   = 10 * time.Second
	idleRenewal = 4 * time.Second
)

// An IdleGuard refuses connections to idle ports, which are those whose Services have no endpoint
// to forward to. kube-proxy refuses them only after NAT, when a hostPort may have taken them.
//
// To refuse a Service that has recovered would be worse than to let the hostPort answer. A port is
// therefore refused only while both the cache and the API server say that it is idle, and the
// kernel opens it when the guard stops renewing the lease.
type IdleGuard struct {
	cached func() Backends
	fetch  FetchFunc
	// write makes the ports the refused ones. Unless renew is set, it may keep their leases.
	write func(ports map[Port]bool, lease time.Duration, renew bool) error

	asked     map[Port]bool // the ports in the last request to the API server
	askedAt   time.Time
	confirmed map[Port]bool
	leaseEnd  time.Time
}

// NewIdleGuard returns a guard for the ports that cached returns. The guard modifies that result.
func NewIdleGuard(cached func() Backends, fetch FetchFunc) *IdleGuard {
	table := idleTable{nftable.New(nftables.TableFamilyINet, tableName)}
	return &IdleGuard{cached: cached, fetch: fetch, write: table.write}
}

// OpenAll opens the refused ports without waiting for their leases. Call it after the last Update.
func (g *IdleGuard) OpenAll() error { return g.write(nil, 0, false) }

// Update opens the ports that are no longer idle, and then refuses or renews the others if due.
func (g *IdleGuard) Update(ctx context.Context) error {
	idle := g.cached()
	maps.DeleteFunc(idle, func(_ Port, b Backend) bool { return b.Serving })
	isNotIdle := func(p Port, _ bool) bool { return idle[p].services == nil }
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
func (g *IdleGuard) renew(ctx context.Context, idle Backends) error {
	g.askedAt = time.Now()
	g.asked = map[Port]bool{}
	for p := range idle {
		g.asked[p] = true
	}
	current, err := g.fetch(ctx, idle)
	if err != nil {
		return err
	}
	g.confirmed = map[Port]bool{}
	for p, b := range current {
		if !b.Serving {
			g.confirmed[p] = true
		}
	}
	g.leaseEnd = g.askedAt.Add(idleLease)
	return g.write(g.confirmed, time.Until(g.leaseEnd), true)
}

// An idleTable writes the sets of idle ports in the firewall's table.
type idleTable struct{ *nftable.Table }

func (t idleTable) write(ports map[Port]bool, lease time.Duration, renew bool) (err error) {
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
