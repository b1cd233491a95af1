package groups_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	. "github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/tests/testutil/coretest"
)

// reportCoalescing makes the host report the given NICs from now on, and waits until it has.
func reportCoalescing(s *coretest.SingleNode, byLink map[string][]string) {
	s.CoalescingNICs = byLink
	s.Advance(2 * coretest.ReconcileInterval)
}

// TestCoalescingNICDisablesRelay follows Health.Relays through changes of the host and of the
// configuration. The group is on eth0.
func TestCoalescingNICDisablesRelay(t *testing.T) {
	onGroupLink := map[string][]string{"eth0": {"eth0"}}
	s := newRelayingOwner(t)
	for _, step := range []struct {
		name       string
		byLink     map[string][]string
		keepFor    time.Duration
		wantRelays bool
	}{
		{"no NIC coalesces", nil, keepFor, true},
		{"an unrelated NIC coalesces", map[string][]string{"eth1": {"eth1"}}, keepFor, true},
		{"the group's NIC coalesces", onGroupLink, keepFor, false},
		{"keep_connections is removed", onGroupLink, 0, true},
		{"keep_connections is set again", onGroupLink, keepFor, false},
		{"the offload is switched off", nil, keepFor, true},
	} {
		keepConnections(s, step.keepFor)
		reportCoalescing(s, step.byLink)
		if got := s.NextRenewal(coretest.RenewInterval).Health.Relays; got != step.wantRelays {
			t.Errorf("%s: Health.Relays = %v, want %v", step.name, got, step.wantRelays)
		}
	}
}

func TestCoalescingNICIsLoggedOnce(t *testing.T) {
	s := newRelayingOwner(t)
	effects := s.EffectsDuring(func() {
		reportCoalescing(s, map[string][]string{"eth0": {"port1"}})
		s.Advance(3 * coretest.ReconcileInterval)
	})
	logs := slices.DeleteFunc(coretest.Effects[Log](effects), func(l Log) bool {
		return !strings.Contains(l.Text, "large receive offload")
	})
	const hint = "`ethtool -K port1 lro off`"
	if len(logs) != 1 || logs[0].Level != Warn || !strings.Contains(logs[0].Text, hint) {
		t.Errorf("logs after several reconciliations with a coalescing NIC = %+v, want one warning with %q", logs, hint)
	}
}

// A new owner that has told its peers that it cannot relay must not withhold resets either.
func TestNewOwnerWithCoalescingNICDoesNotRelay(t *testing.T) {
	for name, reason := range map[string]fsm.Reason{"planned move": fsm.ReasonMove, "failover": fsm.ReasonLost} {
		for wantRelays, byLink := range map[int]map[string][]string{1: nil, 0: {"eth0": {"eth0"}}} {
			s := newFailoverKeepingOwner(t)
			swapOwner(s, fsm.ReasonCheck)
			reportCoalescing(s, byLink)
			relays := coretest.Effects[RelayToPrevious](s.EffectsDuring(func() {
				swapOwner(s, reason)
				s.Advance(time.Second)
			}))
			if s.Deadline == 0 || len(relays) != wantRelays {
				t.Errorf("%s with the coalescing NICs %v: fence deadline %v and %d RelayToPrevious effects, "+
					"want an open fence and %d", name, byLink, s.Deadline, len(relays), wantRelays)
			}
		}
	}
}
