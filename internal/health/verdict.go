package health

import (
	"hash/fnv"
	"time"
)

// A verdict sums up the results of one check. The first result counts at once. A later result that differs counts after enough
// such results in a row. A verdict reads no clock.
type checkState struct {
	rise, fall  int // at least 1
	known       bool
	pass        bool
	reported    bool   // if false, the next result is reported even if it changes nothing
	streak      int    // results in a row that differ from pass
	lastFailure string // the last failure
}

// observe adds the result of a run and returns whether the verdict must be reported.
func (v *checkState) observe(ok bool) (report bool) {
	switch {
	case !v.known:
		v.known, v.pass = true, ok
		report = true
	case ok == v.pass:
		v.streak = 0
	default:
		v.streak++
		need := v.fall
		if ok {
			need = v.rise
		}
		if v.streak >= need {
			v.pass, v.streak = ok, 0
			report = true
		}
	}
	report = report || !v.reported
	v.reported = true
	return report
}

// due returns when the next run of a check starts, as time since its first run. Runs start on a fixed grid. A late or long run
// does not move the grid, and missed runs are left out. The first interval is shorter by shift, so that checks that started
// together do not stay together.
func nextRunOffset(elapsed, interval, jitter time.Duration) time.Duration {
	return ((elapsed+jitter)/interval+1)*interval - jitter
}

// shift returns by how much the grid of a check is moved. It is less than half an interval and always the same for the same name.
func scheduleJitter(name string, interval time.Duration) time.Duration {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // a hash never fails
	return time.Duration(h.Sum64() % uint64(max(interval/2, 1)))
}
