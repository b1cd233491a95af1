package agent

import (
	"testing"

	"github.com/quorate/quorate/internal/agent/core"
)

// An apply can produce a thousand results at once, and the leases must be renewed meanwhile.
func TestCheckResultsDoNotDelayDatagrams(t *testing.T) {
	a := &Agent{urgent: newMailbox(), replies: newMailbox()}
	for range 1000 {
		a.Post(core.CheckResult{Check: "web"})
	}
	a.Post(core.Datagram{})
	if got := len(a.urgent.drain()); got != 1 {
		t.Errorf("the urgent mailbox has %d events, want only the datagram", got)
	}
	if got := len(batchablePrefix(a.replies.drain())); got != maxEventBatch {
		t.Errorf("one step handles %d of the results, want %d", got, maxEventBatch)
	}
}
