package offload

import (
	"slices"
	"time"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/vipctl/kernel"
)

// scanInterval is how long a Monitor reuses its result. A scan queries the driver of every NIC.
const scanInterval = 5 * time.Second

// A Monitor caches the result of CoalescingNICs. It is not safe for concurrent use.
type Monitor struct {
	scan       func() (map[string][]string, error)
	byLink     map[string][]string
	nextScanAt election.Instant
}

// NewMonitor returns a Monitor for the network namespace of k.
func NewMonitor(k *kernel.Kernel) *Monitor {
	return &Monitor{scan: func() (map[string][]string, error) { return CoalescingNICs(k) }}
}

// Poll returns a recent result of CoalescingNICs, which the caller must not modify. Unless one of
// the groups has keep_connections, it returns nil without querying the kernel. If a scan fails, the
// previous result stays in effect; quorate doctor reports the error.
func (m *Monitor) Poll(now election.Instant, groups []fsm.Group) map[string][]string {
	if !slices.ContainsFunc(groups, func(g fsm.Group) bool { return g.KeepFor > 0 }) {
		return nil
	}
	if now < m.nextScanAt {
		return m.byLink
	}
	m.nextScanAt = now.Add(scanInterval)
	if byLink, err := m.scan(); err == nil {
		m.byLink = byLink
	}
	return m.byLink
}
