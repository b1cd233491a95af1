package main

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/nodestatus"
)

// `quorate remove` can return before the removed node has applied its removal.
func TestUndoAwaitsRemoval(t *testing.T) {
	f := &fakeAgent{state: healthyStatus()}
	_, socket := startDaemon(t, f)
	cfg := &config.Config{Node: f.state.Node, Socket: socket}
	if err := checkCanLeave(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "with other nodes") {
		t.Errorf("checkCanLeave() on a member = %v, want an error that names the other nodes", err)
	}

	f.mu.Lock()
	f.next = []func(*nodestatus.Status){
		func(*nodestatus.Status) {},
		func(s *nodestatus.Status) { s.State = nodestatus.NodeRemoved },
	}
	f.mu.Unlock()
	if err := checkCanLeave(t.Context(), cfg); err != nil {
		t.Errorf("checkCanLeave() while the node learns of its removal = %v, want nil", err)
	}
}
