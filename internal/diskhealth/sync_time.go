package diskhealth

import (
	"slices"
	"time"
)

const (
	// maxSyncSamples is the number of recent writes and probes from which the sync time is taken. The
	// three writes of one vote, or three probes of an idle node, therefore suffice to notice a change.
	maxSyncSamples = 5
	// minSyncSamples keeps a single slow write after the start from counting as a slow disk.
	minSyncSamples = 3
)

// A syncMeter tracks the median duration of the recent syncs.
type syncMeter struct {
	recent []time.Duration
	median time.Duration // in whole milliseconds; zero until there are enough samples
}

// add records the duration of one sync, and reports whether the median has changed.
func (m *syncMeter) add(sync time.Duration) (changed bool) {
	m.recent = append(m.recent, sync)
	m.recent = m.recent[max(0, len(m.recent)-maxSyncSamples):]
	if !m.hasMedian() {
		return false
	}
	sorted := slices.Sorted(slices.Values(m.recent))
	before := m.median
	m.median = sorted[(len(sorted)-1)/2].Truncate(time.Millisecond)
	return m.median != before
}

func (m *syncMeter) hasMedian() bool { return len(m.recent) >= minSyncSamples }
