package metrics

import (
	"strings"

	dto "github.com/prometheus/client_model/go"
)

// zeroNewSeries reports each new labelled counter or histogram series as 0 in its first scrape, and
// with its real value from the next scrape on. Most series are created by their first event.
// PromQL's increase() and rate() see only changes to an existing series, so they would miss that
// event, which is often the only one.
func (m *Metrics) zeroNewSeries(all []*dto.MetricFamily) {
	seen := make(map[string]bool, len(m.knownSeries))
	for _, f := range all {
		kind := f.GetType()
		cumulative := kind == dto.MetricType_COUNTER || kind == dto.MetricType_HISTOGRAM
		if !cumulative || !strings.HasPrefix(f.GetName(), "quorate_") {
			continue
		}
		for _, s := range f.Metric {
			if len(s.Label) == 0 { // a series without labels exists from startup
				continue
			}
			key := f.GetName()
			for _, l := range s.Label {
				key += "\x00" + l.GetValue()
			}
			seen[key] = true
			if !m.knownSeries[key] {
				zeroSeries(s)
			}
		}
	}
	m.knownSeries = seen
}

// zeroSeries sets the values of a counter or histogram series to 0.
func zeroSeries(s *dto.Metric) {
	if s.Counter != nil {
		s.Counter.Value = new(float64)
	}
	if h := s.Histogram; h != nil {
		h.SampleCount = new(uint64)
		h.SampleSum = new(float64)
		for _, b := range h.Bucket {
			b.CumulativeCount = new(uint64)
		}
	}
}
