package metrics

import (
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/quorate/quorate/internal/nodestatus"
)

// labelSets holds the names of groups and the IDs of virtual routers, as label values.
type labelSets struct{ groups, vrids map[string]bool }

// countedLabels returns the groups and virtual routers for which counts are stored. A group may
// have come and gone since the last scrape, so the counters themselves are read.
func (m *Metrics) countedLabels() labelSets {
	groups := labelValues(m.transitions, "vip")
	for name := range m.groups {
		groups[name] = true
	}
	return labelSets{groups: groups, vrids: labelValues(m.source.Adverts, "vrid")}
}

// prune deletes the counts of those groups and virtual routers in counted that st no longer has.
// All other series about groups and members are derived from the status, and disappear with them.
func (m *Metrics) prune(counted labelSets, st nodestatus.Status) {
	current := labelSets{groups: map[string]bool{}, vrids: map[string]bool{otherVRID: true}}
	for _, v := range st.VIPs {
		current.groups[v.Name] = true
		if v.VRRP != nil {
			current.vrids[strconv.Itoa(int(v.VRRP.ID))] = true
		}
	}
	for name := range counted.groups {
		if !current.groups[name] {
			delete(m.groups, name)
			m.transitions.DeletePartialMatch(prometheus.Labels{"vip": name})
			m.claims.DeletePartialMatch(prometheus.Labels{"vip": name})
		}
	}
	for vrid := range counted.vrids {
		if !current.vrids[vrid] {
			m.source.Adverts.DeletePartialMatch(prometheus.Labels{"vrid": vrid})
		}
	}
}

// labelValues returns the values that the named label has in the series of c.
func labelValues(c prometheus.Collector, name string) map[string]bool {
	all := make(chan prometheus.Metric)
	go func() {
		defer close(all)
		c.Collect(all)
	}()
	values := map[string]bool{}
	for metric := range all {
		var series dto.Metric
		if err := metric.Write(&series); err != nil {
			continue // the registry reports the same error
		}
		for _, l := range series.Label {
			if l.GetName() == name {
				values[l.GetValue()] = true
			}
		}
	}
	return values
}
