package api

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/internal/doctor"
	"github.com/quorate/quorate/internal/finding"
)

func TestDoctor(t *testing.T) {
	want := doctor.Report{
		Node:     "n1",
		Daemon:   true,
		Nodes:    []doctor.NodeResult{{Name: "n1", Replied: true}},
		Findings: []doctor.Finding{{ID: "udp", Severity: finding.Broken, Node: "n1", To: "n2", Message: "lost"}},
		Broken:   1,
	}
	var received DoctorRequest
	var agentErr error
	path := serve(t, &fakeAgent{
		doctor: func(r DoctorRequest) (doctor.Report, error) {
			received = r
			return want, agentErr
		},
	})
	c := client(t, path)
	got, err := c.Doctor(t.Context(), DoctorRequest{MeasureMS: 2500})
	if err != nil || !reflect.DeepEqual(got.Report, want) || received.Duration() != 2500*time.Millisecond {
		t.Errorf("Doctor(2500 ms) = %+v, %v and the agent got a duration of %s; want %+v, nil and 2.5s",
			got.Report, err, received.Duration(), want)
	}
	if got := (DoctorRequest{}).Duration(); got != doctor.DefaultProbeDuration {
		t.Errorf("Duration() of an empty request = %s, want the default %s", got, doctor.DefaultProbeDuration)
	}
	for _, d := range []time.Duration{time.Millisecond, time.Minute} {
		if _, err := c.Doctor(t.Context(), DoctorRequest{MeasureMS: d.Milliseconds()}); err == nil ||
			!strings.Contains(err.Error(), "want 2s to 8s") {
			t.Errorf("Doctor(%s) error = %v, want it to name the valid range of 2s to 8s", d, err)
		}
	}
	agentErr = errors.New("another one is at work")
	if _, err := c.Doctor(t.Context(), DoctorRequest{}); err == nil || !strings.Contains(err.Error(), "at work") {
		t.Errorf("Doctor() error = %v, want the agent's error %q", err, agentErr)
	}
}
