package lab

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// An errorRecorder collects the messages of Errorf instead of failing the test.
type errorRecorder struct {
	testing.TB
	messages string
}

func (r *errorRecorder) Errorf(format string, args ...any) {
	r.messages += fmt.Sprintf(format+"\n", args...)
}

// TestTwoOwnersFailAbandonedAttempt gives two hosts a VIP in an attempt that asserts nothing.
func TestTwoOwnersFailAbandonedAttempt(t *testing.T) {
	for _, tt := range []struct {
		name        string
		external    bool // the second owner is not a node
		forbid      bool // the attempt calls ForbidTwoOwners
		wantFailure bool
	}{
		{name: "two nodes", wantFailure: true},
		{name: "external router", external: true},
		{name: "forbidden external router", external: true, forbid: true, wantFailure: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			attempt := &errorRecorder{TB: t}
			t.Cleanup(func() { // runs after the cleanups of the attempt
				failed := strings.Contains(attempt.messages, "had two owners")
				if failed != tt.wantFailure && !t.Skipped() {
					t.Errorf("the attempt reported %q, want a report of two owners: %t", attempt.messages, tt.wantFailure)
				}
			})
			l := NewForTest(attempt)
			c := must.Get(NewCluster(t.Context(), l, ClusterOptions{Binary: "true", Nodes: 2}))(t) // no daemon runs
			if tt.forbid {
				ForbidTwoOwners(attempt, c.Probes4[0])
			}
			second := c.Nodes[1].Host
			if tt.external {
				second = c.Client.Host()
			}
			for _, h := range []*Host{c.Nodes[0].Host, second} {
				must.Do(t, run("ip", "-n", h.Namespace(), "addr", "add", VIP4.String(), "dev", "eth0"))
			}
			waitUntil(t, "the probe sees two owners", time.Second, func() bool {
				return must.Get(c.Judge(0, Now()))(t).TwoOwners > 0
			})
		})
	}
}
