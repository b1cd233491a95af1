package nodestatus

import (
	"strings"

	"github.com/quorate/quorate/internal/util/slicesx"
)

// A Failure describes a failing health check, or another reason not to choose a node for a group.
type Failure struct {
	Text string `json:"text"` // safe to show to anybody
	// Output is the end of a program's output. It can contain anything, so only the log and the
	// clients of a Unix socket may see it.
	Output string `json:"output,omitempty"`
}

// String returns the text, followed by the output if there is any.
func (f Failure) String() string {
	if f.Output == "" {
		return f.Text
	}
	return f.Text + "; it printed last: " + f.Output
}

// WithoutOutput returns f without the program's output.
func (f Failure) WithoutOutput() Failure { return Failure{Text: f.Text} }

// SetFailures sets the group's failures of weight 0 and its weighted ones, and the fields that
// describe them.
func (v *VIPStatus) SetFailures(failures, weighted []Failure) {
	v.Failures = failures
	v.WeightedFailures = weighted
	v.FailingReasons = describeFailures(failures)
	v.FailingWeighted = describeFailures(weighted)
}

func describeFailures(all []Failure) (texts []string) {
	for _, f := range all {
		texts = append(texts, f.String())
	}
	return texts
}

// WithoutOutput returns a copy of the local daemon's status without the output of health checks.
func (s Status) WithoutOutput() Status {
	s.VIPs = append([]VIPStatus{}, s.VIPs...)
	for i := range s.VIPs {
		s.VIPs[i] = s.VIPs[i].WithoutOutput()
	}
	return s
}

// WithoutOutput is like Status.WithoutOutput for one group.
func (v VIPStatus) WithoutOutput() VIPStatus {
	failures := slicesx.Map(v.Failures, Failure.WithoutOutput)
	weighted := slicesx.Map(v.WeightedFailures, Failure.WithoutOutput)
	v.SetFailures(failures, weighted)
	if v.ProblemCode == CodeFailing {
		v.Problem = strings.Join(v.FailingReasons, "; ")
	}
	return v
}
