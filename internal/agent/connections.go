package agent

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/internal/agent/core"
)

// This file ends the connections of VIPs that move. That work grows with the number of connections,
// so neither a release nor a takeover waits for more than a fixed part of it.

const (
	// standaloneResetTimeout limits the reset that precedes the removal of VIPs in standalone mode,
	// during which this host still serves them.
	standaloneResetTimeout = 500 * time.Millisecond
	// cleanupResetTimeout limits the reset of the sockets that remain after VIPs have left.
	cleanupResetTimeout = 5 * time.Second
)

// ErrResetIncomplete means that not all connections could be reset in the given time.
var ErrResetIncomplete = errors.New("too many connections")

// resetAll starts the core.ResetConnections effects as one task, because each call of
// Host.ResetConnections reads the host's whole socket table.
func (a *Agent) resetAll(effects []core.Effect) {
	var resets []core.ResetConnections
	var addrs []netip.Addr
	var limit time.Duration
	for _, e := range effects {
		if e, ok := e.(core.ResetConnections); ok {
			resets = append(resets, e)
			addrs = append(addrs, e.Addrs...)
			limit = max(limit, e.Limit)
		}
	}
	if len(resets) == 0 {
		return
	}
	a.cfg.Executor.SubmitTask(0, func(context.Context) {
		// A busy VIP always has more connections than can be reset during a handover.
		if err := a.cfg.Host.ResetConnections(addrs, limit); !errors.Is(err, ErrResetIncomplete) {
			a.warnIfResetFailed(resets[0].Group, err)
		}
		for _, e := range resets {
			a.Post(core.ConnectionsReset{Group: e.Group, Gen: e.Gen})
		}
	})
}

func (a *Agent) warnIfResetFailed(group string, err error) {
	if err != nil {
		a.warn("reset "+group, "failed to reset connections to released VIPs; clients recover after their own timeouts",
			"group", group, "error", err)
	}
}

// A connCleanup lists the VIPs whose connection state has yet to be cleaned up after a move.
type connCleanup struct {
	departed []netip.Addr
	// toReset holds those of the departed VIPs that have not returned, with their groups.
	toReset  map[netip.Addr]string
	arrivals map[netip.Addr]*core.EndStaleConnections // the latest request for each VIP
}

// A cleanupQueue collects the work for one background task, which handles all VIPs that have moved
// in the meantime at once.
type cleanupQueue struct {
	mu      sync.Mutex
	pending *connCleanup // nil if there is no work
	running bool         // the task has been submitted
}

// add lets update extend the pending work, and reports whether the task must be started.
func (q *cleanupQueue) add(update func(*connCleanup)) (start bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pending == nil {
		q.pending = &connCleanup{toReset: map[netip.Addr]string{}, arrivals: map[netip.Addr]*core.EndStaleConnections{}}
	}
	update(q.pending)
	start = !q.running
	q.running = true
	return start
}

// next returns the pending work. If it returns nil, the task must end.
func (q *cleanupQueue) next() *connCleanup {
	q.mu.Lock()
	defer q.mu.Unlock()
	work := q.pending
	q.pending = nil
	q.running = work != nil
	return work
}

// cleanUpDeparted ends the connections of VIPs that have been removed from this host. The release
// does not wait for it: the blocklist hides the sockets from the LAN, together with their resets.
func (a *Agent) cleanUpDeparted(group string, addrs []netip.Addr) {
	a.queueCleanup(func(c *connCleanup) {
		c.departed = append(c.departed, addrs...)
		for _, addr := range addrs {
			c.toReset[addr] = group
			delete(c.arrivals, addr)
		}
	})
}

// cleanUpArrived ends the stale connections of VIPs that this host has begun to serve.
func (a *Agent) cleanUpArrived(e core.EndStaleConnections) {
	a.queueCleanup(func(c *connCleanup) {
		for _, addr := range core.ZonedAddrs(e.Addrs) {
			c.arrivals[addr] = &e
			delete(c.toReset, addr) // the reset would hit new connections too
		}
	})
}

func (a *Agent) queueCleanup(update func(*connCleanup)) {
	if start := a.cleanups.add(update); !start {
		return
	}
	a.cfg.Executor.SubmitTask(0, func(context.Context) {
		for work := a.cleanups.next(); work != nil; work = a.cleanups.next() {
			a.cleanUp(work)
		}
	})
}

func (a *Agent) cleanUp(c *connCleanup) {
	if addrs := slices.SortedFunc(maps.Keys(c.toReset), netip.Addr.Compare); len(addrs) > 0 {
		a.warnIfResetFailed(c.toReset[addrs[0]], a.cfg.Host.ResetConnections(addrs, cleanupResetTimeout))
	}
	var err error
	if len(c.departed) > 0 {
		err = a.cfg.Host.RerouteLocalClients(c.departed)
	}
	if len(c.arrivals) > 0 {
		err = errors.Join(err, a.cfg.Host.EndStaleConnections(c.distinctArrivals()))
	}
	if err != nil {
		a.warn("follow", "failed to end the stale connections of a moved VIP; clients recover after their own timeouts",
			"error", err)
	}
}

// distinctArrivals returns each request in c.arrivals once.
func (c *connCleanup) distinctArrivals() (all []core.EndStaleConnections) {
	seen := map[*core.EndStaleConnections]bool{}
	for _, e := range c.arrivals {
		if !seen[e] {
			seen[e] = true
			all = append(all, *e)
		}
	}
	return all
}
