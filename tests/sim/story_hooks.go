package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
)

// This file holds what a story needs to run a service with hooks.

// storyHookTime is how long a hook takes in a story.
const storyHookTime = 50 * time.Millisecond

// useServiceHooks handles the setting `hooks`, which gives every group a before_active and a backup hook.
func (e *Env) useServiceHooks(timeout time.Duration) {
	e.Hooks = &HookEnv{}
	argv := serviceParts[:1]
	for i := range e.Document.Groups {
		e.Document.Groups[i].Hooks = fsm.Hooks{BeforeActive: argv, Backup: argv, Fault: argv, Timeout: timeout}
	}
}

// storyStopFails implements `stop-fails H,…`, which names the hosts whose stop hooks fail from now on.
func storyStopFails(s *Story, a storyArgs) {
	failing := a.hostSet(0)
	s.services.behave = func(h *host, run core.RunHook) hookBehavior {
		if run.Hook.IsStop() && failing.Has(h.i) {
			return hookBehavior{storyHookTime, hookFails}
		}
		return hookBehavior{took: storyHookTime}
	}
}

// storyHasStarted reports whether the host has ever begun the before_active hook of the group.
func storyHasStarted(s *Story, a storyArgs) bool {
	begins := s.services.service(a.host(0), a.word(1)).String() + " before_active begins"
	return slices.ContainsFunc(s.services.timeline, func(e serviceEvent) bool { return e.what == begins })
}
