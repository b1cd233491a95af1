package metrics

import (
	"maps"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quorate/quorate/internal/agent/core"
)

// Adverts counts VRRP adverts.
type Adverts struct{ *prometheus.CounterVec }

// NewAdverts returns counters without any counts.
func NewAdverts() Adverts {
	return Adverts{counterVec("vrrp_adverts_total", "VRRP adverts, by direction, virtual router and result.", "dir", "vrid", "result")}
}

// Heard counts a received advert. All virtual routers that are not this node's share one label, because anybody on the LAN could
// otherwise create 255 labels.
func (a Adverts) Received(vrid uint8, local bool, result string) {
	label := "other"
	if local {
		label = strconv.Itoa(int(vrid))
	}
	a.WithLabelValues("in", label, result).Inc()
}

// Sent counts an advert that was sent or could not be sent.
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

// since returns by how much a count has grown. If it is smaller than before, it was reset in between.
func counterDelta(prev, current uint64) uint64 {
	if prev <= current {
		return current - prev
	}
	return current
}

// countDrops adds up for each group how many frames the fence dropped. The fence counts by address. The sums are kept here,
// because a counter must not decrease when an address leaves its group.
func (m *Metrics) countDrops(st core.Status) {
	for _, v := range st.VIPs {
		for _, a := range v.Addresses {
			addr, _, _ := strings.Cut(a, "/")
			m.countsFor(v.Name).drops += counterDelta(m.lastDrops[addr], st.FenceDrops[addr])
		}
	}
	maps.Copy(m.lastDrops, st.FenceDrops) // empty if they could not be read this time
}

const (
	// maxMACs limits how many hardware addresses get their own label for a group, because whoever claims an address may use any
	// number of them.
	maxMACs = 32
	// otherMAC is the label for all further ones.
	otherMAC = "other"
)

// countClaims adds up the claims of other hosts. The status of a group starts to count again each time the group is opened. If
// several hosts have claimed an address since the last status, all their claims are counted for the last of them.
func (m *Metrics) countClaims(st core.Status) {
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
