package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/syncx"
)

const (
	// hookProgramInterval is the minimum time between two checks of the hook programs.
	hookProgramInterval = 2 * time.Second
	// hookProgramRestFactor keeps the checks of many programs below 1 % of the time, unless a check would
	// then be more than maxHookProgramInterval away.
	hookProgramRestFactor  = 100
	maxHookProgramInterval = 20 * time.Second
)

// A hookProgramMonitor checks regularly whether this host can run its hooks. The result appears in the
// status and the forecast, and never affects placement.
type hookProgramMonitor struct {
	node     *node
	unusable atomic.Pointer[nodestatus.UnusableHooks]
}

// run starts the checks. It does not wait for them to end, because a program on a hung network file
// system must not keep the daemon from exiting.
func (m *hookProgramMonitor) run(ctx context.Context) error {
	if m.node.cfg.Role != fsm.Witness {
		go m.checkRegularly(ctx)
	}
	return nil
}

func (m *hookProgramMonitor) checkRegularly(ctx context.Context) {
	var programs installed.HookPrograms
	var revision uint64
	for pause := time.Duration(0); syncx.Sleep(ctx, pause); {
		began := time.Now()
		if doc := m.node.document(); doc.Revision != revision || revision == 0 {
			revision = doc.Revision
			programs = installed.HookProgramsOf(m.node.cfg.Node, doc)
		}
		m.unusable.Store(programs.Unusable())
		rest := min(hookProgramRestFactor*time.Since(began), maxHookProgramInterval)
		pause = max(syncx.AlignedDelay(hookProgramInterval), rest)
	}
}

func (m *hookProgramMonitor) describe(s *nodestatus.Status) { s.UnusableHooks = m.unusable.Load() }
