package election

import (
	"math"
	"testing"
	"time"
)

// Quorate does not use the deprecated clock API, but other programs may. The offsets are those that
// systemd-timesyncd sets: log2(poll)-4 is initially 1.
func TestDeprecatedClock(t *testing.T) {
	const ms, lowest = int64(time.Millisecond), math.MinInt64
	for name, tt := range map[string]struct {
		r     ClockReading
		want  int64 // Deviation
		lasts time.Duration
		ends  bool
	}{
		"nominal":                     {ClockReading{Tick: 10_000}, 0, 0, true},
		"chrony's tick, at the bound": {ClockReading{Tick: 10_040}, 4000, 0, true},
		"just above the bound":        {ClockReading{Tick: 10_040, Frequency: 1 << 16}, 4001, 0, false},
		"frequency against the tick":  {ClockReading{Tick: 10_041, Frequency: -150 << 16}, 3950, 0, true},
		"timesyncd, 0.3 s": {
			ClockReading{Tick: 10_000, Offset: 300 * ms, Constant: 1},
			42_858,
			19 * time.Second,
			true,
		},
		"PPS corrects the offset in a second": {
			ClockReading{Tick: 10_000, Offset: 20 * ms, Pulse: true},
			20_000,
			2 * time.Second,
			true,
		},
		"an offset that was replaced":      {ClockReading{Tick: 10_000, Lately: 37 * ms}, 37_000, time.Second, true},
		"a slew that has already ended":    {ClockReading{Tick: 10_000, Ran: 83_000}, 83_000, 0, true},
		"no reading at all":                {ClockReading{}, 1e6, 0, false},
		"time constant out of range":       {ClockReading{Tick: 10_000, Offset: 300 * ms, Constant: 62}, 1e6, 0, false},
		"an offset that cannot be negated": {ClockReading{Tick: 10_000, Offset: lowest}, 1e6, 0, false},
	} {
		lasts, ends := tt.r.Lasts()
		if got := tt.r.Deviation(); got != tt.want || lasts != tt.lasts || ends != tt.ends ||
			(CheckClock(tt.r) != nil) != (tt.want > MaxClockDeviation) {
			t.Errorf("%s: Deviation() = %d, want %d; Lasts() = %v, %v, want %v, %v; CheckClock() = %v, want an error only above %d",
				name, got, tt.want, lasts, ends, tt.lasts, tt.ends, CheckClock(tt.r), MaxClockDeviation)
		}
	}

	at := func(steered, before, after time.Duration) Clocks {
		return Clocks{
			Steered: steered * time.Microsecond,
			Before:  before * time.Microsecond,
			After:   after * time.Microsecond,
		}
	}
	first := at(1_000_000, 5_000_000, 5_000_001)
	for to, want := range map[Clocks]int64{
		at(1_083_300, 5_083_000, 5_083_001): 0, // within the bound
		at(1_087_980, 5_083_000, 5_083_000): 60_000,
		at(1_078_020, 5_083_001, 5_083_001): 59_999,
		at(1_083_000, 5_083_000, 5_183_000): 0, // the process was delayed between the readings
	} {
		if got := RanOff(first, to); got != want {
			t.Errorf("RanOff(%v, %v) = %d ppm, want %d", first, to, got, want)
		}
	}

	var c Corrections // a reading counts for a second after it was last valid
	c.Lately(0, 100)
	for _, read := range []struct {
		after time.Duration
		want  int64
	}{{time.Millisecond, 100}, {time.Second, 100}, {4 * time.Second, 0}} {
		if got := c.Lately(Instant(read.after), 0); got != read.want {
			t.Errorf("Lately() %v after an offset was replaced = %d, want %d", read.after, got, read.want)
		}
	}
}
