package metrics

import (
	"maps"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/nodestatus"
)

// Adverts counts VRRP adverts.
type Adverts struct{ *prometheus.CounterVec }

// otherVRID is the label for the virtual routers that this node does not have.
const otherVRID = "other"

// NewAdverts returns an empty set of advert counters.
func NewAdverts() Adverts {
	return Adverts{counterVec("vrrp_adverts_total", "VRRP adverts, by direction, virtual router and result.",
		"dir", "vrid", "result")}
}

// Received counts a received advert. The local argument reports whether vrid is one of this node's.
// All other VRIDs share one label, because any host on the LAN could otherwise create 255 labels.
func (a Adverts) Received(vrid uint8, local bool, result string) {
	label := otherVRID
	if local {
		label = strconv.Itoa(int(vrid))
	}
	a.WithLabelValues("in", label, result).Inc()
}

// Sent counts an attempt to send an advert, as failed if err is not nil.
func (a Adverts) Sent(vrid uint8, err error) {
	result := "sent"
	if err != nil {
		result = "failed"
	}
	a.WithLabelValues("out", strconv.Itoa(int(vrid)), result).Inc()
}

func counterVec(name, help string, labels ...string) *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{Name: "quorate_" + name, Help: help}, labels)
}

// counterDelta returns the increase of a counter from prev to current. A decrease is treated as a
// reset to zero.
func counterDelta(prev, current uint64) uint64 {
	if prev <= current {
		return current - prev
	}
	return current
}

// countDrops accumulates the fence's per-address drop counts into per-group totals. The totals are
// stored here because a counter must not decrease when a VIP leaves its group.
func (m *Metrics) countDrops(st nodestatus.Status) {
	for _, v := range st.VIPs {
		for _, a := range v.Addresses {
			addr, _, _ := strings.Cut(a, "/")
			m.countsFor(v.Name).drops += counterDelta(m.lastDrops[addr], st.FenceDrops[addr])
		}
	}
	// Copy rather than replace, because FenceDrops is empty if it could not be read.
	maps.Copy(m.lastDrops, st.FenceDrops)
}

const (
	// maxMACs limits the number of MAC address labels per group, because a host that claims a VIP
	// can use any number of MAC addresses.
	maxMACs = 32
	// otherMAC is the label for all MAC addresses beyond maxMACs.
	otherMAC = "other"
)

// countClaims accumulates the ARP and NA claims of other hosts on this node's VIPs. The counts in
// the status reset each time a group becomes active. If several hosts claimed a VIP since the last
// scrape, all their claims are attributed to the most recent one.
func (m *Metrics) countClaims(st nodestatus.Status) {
	last := map[[2]string]uint64{}
	for _, v := range st.VIPs {
		known := m.countsFor(v.Name).macs
		for _, c := range v.Claims {
			mac := c.MAC
			if !known[mac] && len(known) >= maxMACs {
				mac = otherMAC
			}
			known[mac] = true
			key := [2]string{v.Name, c.Address}
			last[key] = uint64(max(0, c.Count))
			m.claims.WithLabelValues(v.Name, mac).Add(float64(counterDelta(m.lastClaims[key], last[key])))
		}
	}
	m.lastClaims = last
}
