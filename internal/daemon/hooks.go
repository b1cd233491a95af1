package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/health"
	"github.com/quorate/quorate/internal/hooks"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/protocol"
)

// checksAndHooks runs the health checks of the services behind the VIPs, and the hooks that notify
// local programs of state changes. On a witness it receives no cluster configuration and runs
// neither.
type checksAndHooks struct {
	checks   *health.Checker
	hooks    *hooks.Runner
	fifo     *hooks.Notifier
	record   *hooks.RecordFile
	revision uint64 // the configuration revision last applied; used only by the caller of onConfig

	// listStopHooks returns the programs to run last. It is nil in shadow mode.
	listStopHooks func() []core.RunHook
	// expendableTime is how long expendable hooks have run between the stop request and the agent's exit.
	expendableTime time.Duration
}

// newChecksAndHooks returns a checksAndHooks that reports its results through post. For
// substitute, see health.Options.
func newChecksAndHooks(
	c *config.Config, substitute func() netip.Addr, post func(core.Event), log *slog.Logger,
) *checksAndHooks {
	system := &systemState{}
	return &checksAndHooks{
		checks: health.New(health.Options{
			Node:       c.Node,
			Address:    c.Address.Addr(),
			Substitute: substitute,
			Log:        log,
			Report:     func(r core.CheckResult) { post(r) },
		}),
		hooks: hooks.New(hooks.Options{
			Cluster:        c.Cluster,
			Node:           c.Node,
			Report:         func(result core.HookFinished) { post(result) },
			IsHostStopping: system.isStopping,
			Log:            log,
		}),
		fifo:   hooks.NewNotifier(c.FIFO, hookPriorityFunc(c), log),
		record: hooks.NewRecordFile(serviceRecordPath(c), log),
	}
}

// serviceRecordPath returns the file that lists the services that may be running. A standalone router
// has no data_dir, so its file is next to the socket and usually lasts only until a reboot.
func serviceRecordPath(c *config.Config) string {
	if c.Election == config.ElectVRRP {
		return c.Socket + ".services"
	}
	return filepath.Join(c.DataDir, "services")
}

// hookPriorityFunc returns a function that yields the priority for the lines of the FIFO.
// That is the advert priority in standalone mode, and the node's placement priority for the
// group in a cluster.
func hookPriorityFunc(c *config.Config) func(fsm.Group) uint8 {
	return func(g fsm.Group) uint8 {
		if c.Election == config.ElectVRRP {
			return g.VRRP.Priority
		}
		if p, ok := g.Priority[c.Node]; ok {
			return p
		}
		return fsm.DefaultNodePriority
	}
}

// onConfig applies the cluster configuration of a new state if its revision has changed. It is
// called before the agent acts on that state.
func (c *checksAndHooks) onConfig(doc fsm.Document) {
	if doc.Revision != c.revision {
		c.update(doc)
	}
}

func (c *checksAndHooks) update(doc fsm.Document) {
	c.revision = doc.Revision
	c.fifo.Update(doc)
	c.checks.Update(doc)
}

// describe names the hook that a stopping daemon waits for.
func (c *checksAndHooks) describe(s *nodestatus.Status) {
	if s.State != nodestatus.NodeStopping {
		return
	}
	if running := c.hooks.Running(); len(running) > 0 {
		p := running[0]
		s.StopWaitsFor = fmt.Sprintf("the %s hook of %s (%s)", p.Hook, p.Group, p.Path)
	}
}

// RunHook implements agent.Services.
func (c *checksAndHooks) RunHook(h core.RunHook) { c.hooks.Start(h) }

// SetOwnerChecks implements agent.Services.
func (c *checksAndHooks) SetOwnerChecks(group string, run bool) { c.checks.SetActive(group, run) }

// startHooks starts the writer of the FIFO. It is not one of the agent's tasks because it must outlive
// the agent. The returned function waits for the agent's last transitions, and for the hooks that an
// abrupt shutdown has left. It then runs the stop hooks.
func (c *checksAndHooks) startHooks(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	wg.Go(func() { c.fifo.Run(ctx) })
	return func() {
		notifyLoopExit()
		cancel()
		wg.Wait()
		c.closeRunner()
		c.record.Flush()
		serviceManager.flush(time.Second)
	}
}

// closeRunner runs the stop hooks in the time that other expendable hooks have left.
func (c *checksAndHooks) closeRunner() {
	var last []core.RunHook
	if c.listStopHooks != nil {
		last = c.listStopHooks()
	}
	c.hooks.Close(last, protocol.ExpendableStopTimeout-c.expendableTime)
	if len(last) > 0 {
		notifyLoopExit() // the stop hooks take no time from the rest of the shutdown
	}
}
