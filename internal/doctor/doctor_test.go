package doctor

import "testing"

func TestClockRate(t *testing.T) {
	sample := func(at, rtt int64, ppm float64) ClockSample {
		middle := at + rtt/2
		return ClockSample{Sent: at, Received: at + rtt, Theirs: 7e15 + middle + int64(float64(middle)*ppm/1e6)}
	}
	for _, ppm := range []float64{0, 250, -9000} {
		var all []ClockSample
		for i := range int64(30) {
			rtt := int64(300_000)
			if i%4 == 0 {
				rtt = 40_000_000 // a delayed sample
			}
			all = append(all, sample(i*60_000_000, rtt, ppm))
		}
		got, errPPM, ok := ClockRate(all)
		if !ok || got < ppm-errPPM || got > ppm+errPPM || errPPM > 300 {
			t.Errorf("ClockRate(clock %v ppm fast) = %v ± %v, %v; want the true rate within an error of at most 300, and true",
				ppm, got, errPPM, ok)
		}
	}
	if _, _, ok := ClockRate(make([]ClockSample, 5)); ok {
		t.Error("ClockRate(5 samples) returned an estimate, want false: too few samples")
	}
	if _, _, ok := ClockRate(make([]ClockSample, 9)); ok {
		t.Error("ClockRate(9 samples from the same instant) returned an estimate, want false")
	}
}
