package agent

import (
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/quorate/quorate/election"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/vipctl"
)

// A cleanupHost records the calls that end connections.
type cleanupHost struct {
	Nop
	calls    []string
	resetErr error
}

func (h *cleanupHost) ResetConnections(addrs []netip.Addr, limit time.Duration) error {
	h.calls = append(h.calls, fmt.Sprint("reset ", addrs, " within ", limit))
	return h.resetErr
}

func (h *cleanupHost) RerouteLocalClients(addrs []netip.Addr) error {
	h.calls = append(h.calls, fmt.Sprint("reroute ", addrs))
	return nil
}

func (h *cleanupHost) EndStaleConnections(requests []core.EndStaleConnections) error {
	for _, e := range requests {
		h.calls = append(h.calls, "end stale "+e.Group)
	}
	return nil
}

// A cleanupTest is an agent whose host jobs run at once, and whose tasks wait for runTasks.
type cleanupTest struct {
	*Agent
	host   *cleanupHost
	worker *deferredExecutor
	tasks  *taskCollector
	log    strings.Builder
}

func newCleanupTest() *cleanupTest {
	c := &cleanupTest{host: &cleanupHost{}, worker: &deferredExecutor{}}
	c.tasks = &taskCollector{Executor: c.worker}
	c.Agent = New(Config{
		Now:      func() election.Instant { return 1 },
		Host:     c.host,
		Executor: c.tasks,
		Log:      slog.New(slog.NewTextHandler(&c.log, nil)),
	})
	return c
}

func (*taskCollector) WallTime() time.Time { return time.Time{} }

func (c *cleanupTest) do(e core.Effect) {
	c.perform([]core.Effect{e})
	for _, job := range c.worker.jobs {
		job()
	}
	c.worker.jobs = nil
}

func (c *cleanupTest) runTasks(t *testing.T) {
	for _, task := range c.tasks.tasks {
		task(t.Context())
	}
	c.tasks.tasks = nil
}

// The groups of these tests have the same link-local VIP, on the interface with the group's name.
func linkLocalVIP(group string) []vipctl.Address {
	return []vipctl.Address{{Link: group, Prefix: netip.MustParsePrefix("fe80::1/64")}}
}

func departure(group string) core.Effect {
	return core.Ensure{Group: group, Remove: core.Resources{Addrs: linkLocalVIP(group)}, ResetConns: true}
}

func arrival(group string) core.Effect {
	return core.EndStaleConnections{Group: group, Addrs: linkLocalVIP(group)}
}

// The release follows the result of the removal, so the outage would otherwise grow with the number
// of connections.
func TestRemovalDoesNotWaitForReset(t *testing.T) {
	c := newCleanupTest()
	c.do(departure("red"))
	if results := c.replies.drain(); len(results) != 1 || len(c.host.calls) > 0 {
		t.Errorf("before any task has run: results = %+v, host calls = %q; want one result and no call",
			results, c.host.calls)
	}
}

func TestCleanupAfterMoves(t *testing.T) {
	for name, tt := range map[string]struct {
		effects []core.Effect
		want    []string
	}{
		"a group leaves": {
			[]core.Effect{departure("red")},
			[]string{"reset [fe80::1%red] within 5s", "reroute [fe80::1%red]"},
		},
		"a group leaves with reset_connections: false": {
			[]core.Effect{core.Ensure{Group: "red", Remove: core.Resources{Addrs: linkLocalVIP("red")}}},
			nil,
		},
		"one of two groups returns before the cleanup": {
			[]core.Effect{departure("red"), departure("blue"), arrival("red")},
			[]string{"reset [fe80::1%blue] within 5s", "reroute [fe80::1%red fe80::1%blue]", "end stale red"},
		},
		"a group leaves again before the cleanup": {
			[]core.Effect{arrival("red"), departure("red")},
			[]string{"reset [fe80::1%red] within 5s", "reroute [fe80::1%red]"},
		},
	} {
		c := newCleanupTest()
		for range 2 { // the second round needs a new task
			c.host.calls = nil
			for _, e := range tt.effects {
				c.do(e)
			}
			c.runTasks(t)
			if diff := cmp.Diff(tt.want, c.host.calls); diff != "" {
				t.Errorf("%s: host calls differ (-want +got):\n%s", name, diff)
			}
		}
	}
}

func TestIncompleteResetIsLoggedOnlyAfterHandover(t *testing.T) {
	c := newCleanupTest()
	c.host.resetErr = fmt.Errorf("test: %w", ErrResetIncomplete)
	c.do(core.ResetConnections{Group: "red", Addrs: core.ZonedAddrs(linkLocalVIP("red")), Limit: time.Millisecond})
	c.runTasks(t)
	if diff := cmp.Diff([]string{"reset [fe80::1%red] within 1ms"}, c.host.calls); diff != "" {
		t.Errorf("host calls of a handover differ (-want +got):\n%s", diff)
	}
	if c.log.Len() > 0 {
		t.Errorf("an incomplete reset during a handover logged %q, want nothing", &c.log)
	}
	c.do(departure("red"))
	c.runTasks(t)
	if want := "failed to reset connections"; !strings.Contains(c.log.String(), want) {
		t.Errorf("an incomplete reset after the removal logged %q, want %q", &c.log, want)
	}
}
