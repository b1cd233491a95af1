package sim

import (
	"testing"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

func TestHangingNotificationsDelayNoTakeover(t *testing.T) {
	t.Parallel()
	mail := serviceParts[1:]
	c := newHookCluster(t, func(e *Env) {
		e.Document.Hooks = fsm.Hooks{Active: mail, Backup: mail, Fault: mail, Timeout: 20 * time.Second}
	})
	notifications := 0
	c.services.behave = func(_ *host, run core.RunHook) hookBehavior {
		if run.Argv[0] == mail[0] {
			notifications++
			return hookBehavior{result: hookHangs}
		}
		return hookBehavior{took: slowHookTime}
	}
	c.move("web", c.n2)
	c.wantHistory("n1 VIP down", stops("n1"), prepares("n2"), serves("n2"))
	e := c.wantTakeover(fsm.ReasonMove, fsm.StopSucceeded)
	c.wantDuration("the wait for the previous owner", e.Phases.Stopped, slowHookTime)
	c.Run(25 * time.Second)
	if st := c.state(c.n2); notifications != 2 || st.StopFailures != nil || st.HookFailure("web") != "" {
		c.fail("after %d notifications have timed out, the failures on record are %v and %q; want 2 and none",
			notifications, st.StopFailures, st.HookFailure("web"))
	}
}
