package tier

import "testing"

func TestSelection(t *testing.T) {
	for _, tt := range []struct {
		value    string
		wantRun  bool
		wantSize int
	}{
		{value: "", wantRun: false, wantSize: 2},
		{value: "0", wantRun: false, wantSize: 2},
		{value: "1", wantRun: true, wantSize: 10},
	} {
		t.Setenv(EnvVar, tt.value)
		recorder := &skipRecorder{TB: t}
		Long(recorder)
		if recorder.skipped == tt.wantRun {
			t.Errorf("%s=%q: Long skipped the test: %t, want %t", EnvVar, tt.value, recorder.skipped, !tt.wantRun)
		}
		if got := Size(2, 10); got != tt.wantSize {
			t.Errorf("%s=%q: Size(2, 10) = %d, want %d", EnvVar, tt.value, got, tt.wantSize)
		}
	}
}

// A skipRecorder records a call of Skip instead of ending the test.
type skipRecorder struct {
	testing.TB
	skipped bool
}

func (r *skipRecorder) Skip(...any) { r.skipped = true }
