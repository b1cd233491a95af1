// Package carrier reports without delay that the interface of a node address has lost carrier.
//
// Linux announces a loss of carrier on a NIC or bridge at most once per second for the whole machine
// (net/core/link_watch.c). A pulled cable is therefore announced late after a container has started,
// and always on a bridge, whose loss follows that of its port. The interface's flags change at once,
// so a Monitor polls them for as long as a notification may be held back.
package carrier

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/util/syncx"
	"github.com/quorate/quorate/vipctl/kernel"
)

const (
	pollInterval = 10 * time.Millisecond
	// pollPeriod is how long polling continues after a notification.
	pollPeriod = 1100 * time.Millisecond
)

// Config configures a Monitor. OnLink and OnLost are never called concurrently. All fields are required.
type Config struct {
	// Locate returns the index of the interface of each node address that is on the host.
	Locate func() map[netip.Addr]int
	// OnLocated is called after Locate, with the interface that has, or last had, each node address.
	OnLocated func(indexOf map[netip.Addr]int)
	Link      func(name string) (kernel.LinkInfo, error)
	// OnLink receives every notification, and the changes that polling finds. workedAt is the result
	// of OnLost, or zero.
	OnLink func(change kernel.LinkChange, workedAt election.Instant)
	// OnLost is called before OnLink if the interface of a node address has no carrier. It returns
	// when that address last received traffic, or zero.
	OnLost func(own netip.Addr) election.Instant
}

// A Monitor adds polling to the kernel's link notifications. It is safe for concurrent use.
type Monitor struct {
	cfg  Config
	wake syncx.Signal

	mu    sync.Mutex
	links map[int]link
	// indexOf keeps an address that has disappeared, because network managers remove it together
	// with the carrier.
	indexOf map[netip.Addr]int
}

type link struct {
	notified kernel.LinkChange
	carrier  bool // as last passed to OnLink
}

// New returns a Monitor that only forwards notifications until Run is called.
func New(cfg Config) *Monitor {
	return &Monitor{cfg: cfg, wake: syncx.NewSignal(), links: map[int]link{}, indexOf: map[netip.Addr]int{}}
}

// Notify handles a notification from the kernel.
func (m *Monitor) Notify(change kernel.LinkChange) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.links[change.Index] = link{notified: change, carrier: change.Carrier}
	if change.Gone {
		delete(m.links, change.Index)
	}
	m.reportLocked(change)
	m.wake.Notify()
}

// Suspect starts polling without a notification. Events in other network namespaces also count
// towards the kernel's limit, and are invisible here. Suspect does not block.
func (m *Monitor) Suspect() { m.wake.Notify() }

func (m *Monitor) reportLocked(change kernel.LinkChange) {
	var workedAt election.Instant
	for own, index := range m.indexOf {
		if index == change.Index && !change.Carrier {
			workedAt = max(workedAt, m.cfg.OnLost(own))
		}
	}
	m.cfg.OnLink(change, workedAt)
}

// Run polls after each notification, until ctx is cancelled.
func (m *Monitor) Run(ctx context.Context) error {
	var until, locatedAt time.Time
	var next <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.wake:
			until = time.Now().Add(pollPeriod)
		case <-next:
		}
		if time.Since(locatedAt) >= time.Second {
			m.cfg.OnLocated(m.locate())
			locatedAt = time.Now()
		}
		next = nil
		if unannounced := m.poll(); unannounced || time.Now().Before(until) {
			next = time.After(pollInterval)
		}
	}
}

// locate updates indexOf, and returns a copy of it.
func (m *Monitor) locate() map[netip.Addr]int {
	found := m.cfg.Locate()
	m.mu.Lock()
	defer m.mu.Unlock()
	for own, index := range found {
		if l, known := m.links[index]; known && !l.carrier && m.indexOf[own] != index {
			m.cfg.OnLost(own)
		}
		m.indexOf[own] = index
	}
	return maps.Clone(m.indexOf)
}

// poll reads the carrier of the node addresses' interfaces, and reports whether the kernel has yet to
// announce a loss. Polling must then go on: if the carrier returns first, no change is announced.
func (m *Monitor) poll() (unannounced bool) {
	m.mu.Lock()
	indexes := slices.Compact(slices.Sorted(maps.Values(m.indexOf)))
	m.mu.Unlock()
	for _, index := range indexes {
		if m.pollLink(index) {
			unannounced = true
		}
	}
	return unannounced
}

func (m *Monitor) pollLink(index int) (unannounced bool) {
	m.mu.Lock()
	name := m.links[index].notified.Name
	m.mu.Unlock()
	current, err := m.cfg.Link(name) // can wait for the kernel, so it must not hold up Notify

	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.links[index]
	if !l.notified.Carrier {
		return false // the interface cannot send before the kernel has announced its carrier
	}
	if err == nil && current.Index == index && current.Carrier != l.carrier {
		l.carrier = current.Carrier
		m.links[index] = l
		change := l.notified
		change.Carrier = current.Carrier
		m.reportLocked(change)
	}
	return !l.carrier
}
