package metrics

import (
	"strings"

	dto "github.com/prometheus/client_model/go"
)

// beginAtZero makes each series of a counter or histogram begin with 0: the first scrape with the series shows 0, and the next
// one shows the real count. Most series are created by their first event. increase() and rate() only see what is added to an
// existing series, so they would miss that event, which is often the only one.
func (m *Metrics) zeroNewSeries(all []*dto.MetricFamily) {
	seen := make(map[string]bool, len(m.knownSeries))
	for _, f := range all {
		if kind := f.GetType(); kind != dto.MetricType_COUNTER && kind != dto.MetricType_HISTOGRAM || !strings.HasPrefix(f.GetName(), "quorate_") {
			continue
		}
		for _, s := range f.Metric {
			if len(s.Label) == 0 { // it exists from the start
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

// empty sets the count of a series to 0.
func zeroSeries(s *dto.Metric) {
	if s.Counter != nil {
		s.Counter.Value = new(float64)
	}
	if h := s.Histogram; h != nil {
		h.SampleCount, h.SampleSum = new(uint64), new(float64)
		for _, b := range h.Bucket {
			b.CumulativeCount = new(uint64)
		}
	}
}
