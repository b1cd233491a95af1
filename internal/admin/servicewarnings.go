package admin

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/agent/core"
	"github.com/quorate/quorate/internal/nodestatus"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// A serviceEffect is something that a change of the cluster configuration does, or fails to do, to
// the service of a group that is up.
type serviceEffect int

const (
	beforeActiveNotRun serviceEffect = iota
	activeNotRun
	stoppedByRename
	stoppedByRemoval
	stoppedByRebinding
	numServiceEffects
)

// serviceEffectFormats has the warning for each effect. The argument is a list of groups.
var serviceEffectFormats = [numServiceEffects]string{
	beforeActiveNotRun: "%s: the new before_active hook will not run until the next move, so this change starts no " +
		"service. To start it, run `quorate move GROUP NODE`",
	activeNotRun: "%s: the new active hook will not run until the next move. To run it now, use `quorate rerun GROUP`",
	stoppedByRename: "%s: removing a group runs its backup hook, and the group that takes over its VIPs does not " +
		"wait for that hook, which may stop the service after the new group has started it. Check the service " +
		"afterwards, or remove the old group in a separate change",
	stoppedByRemoval: "%s: removing a group runs its backup hook, which may stop its service",
	stoppedByRebinding: "%s: the owner releases the group for this change and runs its backup hook, which may stop " +
		"the service until the group is up again",
}

// serviceWarnings warns where the change from a to b will not start, or may stop, the service of a
// group that is up. Hooks run only when a group changes state, which is easy to overlook.
func serviceWarnings(a, b *fsm.Document, st nodestatus.Status) (warnings []string) {
	statuses := map[string]*nodestatus.VIPStatus{}
	for i := range st.VIPs {
		statuses[st.VIPs[i].Name] = &st.VIPs[i]
	}
	change := serviceChange{before: a, after: b, vipsAfter: slicesx.Set(b.Addrs())}
	var groups [numServiceEffects][]string
	for _, g := range a.Groups {
		if v := statuses[g.Name]; v != nil && v.Open {
			for _, effect := range change.effectsOn(g, v.HookFailure != "") {
				groups[effect] = append(groups[effect], g.Name)
			}
		}
	}
	for effect, names := range groups {
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf(serviceEffectFormats[effect], humanize.JoinTruncated(names)))
		}
	}
	return warnings
}

// A serviceChange is a change of the cluster configuration.
type serviceChange struct {
	before, after *fsm.Document
	vipsAfter     map[netip.Addr]bool
}

// effectsOn returns the effects on the group old, which is up. activeFailed says whether its active
// hook has failed.
func (c serviceChange) effectsOn(old fsm.Group, activeFailed bool) (effects []serviceEffect) {
	g, stays := c.after.Group(old.Name)
	if !stays {
		g = old // a removed group keeps its own hooks until they have run
	}
	oldHooks := serviceHooks(c.before, old)
	newHooks := serviceHooks(c.after, g)
	stops := slices.ContainsFunc(newHooks[:], func(h fsm.Hooks) bool { return len(h.Backup) > 0 })
	isReleased := !stays || mustRelease(old, g)
	isRenamed := !stays && slices.ContainsFunc(old.Addrs(), func(a netip.Addr) bool { return c.vipsAfter[a] })
	switch {
	case isReleased && !stops:
		return nil
	case isRenamed:
		return []serviceEffect{stoppedByRename}
	case !stays:
		return []serviceEffect{stoppedByRemoval}
	case isReleased:
		return []serviceEffect{stoppedByRebinding}
	}
	var hasNewBeforeActive, hasNewActive bool
	for i, h := range newHooks {
		runsAgain := activeFailed && len(oldHooks[i].Active) > 0 && h.EffectiveRerun() != fsm.RerunNever
		hasNewBeforeActive = hasNewBeforeActive || isNewCommand(oldHooks[i].BeforeActive, h.BeforeActive)
		hasNewActive = hasNewActive || isNewCommand(oldHooks[i].Active, h.Active) && !runsAgain
	}
	if hasNewBeforeActive {
		effects = append(effects, beforeActiveNotRun)
	}
	if hasNewActive {
		effects = append(effects, activeNotRun)
	}
	return effects
}

// mustRelease reports whether the owner of a group cannot serve it throughout the change from a to b.
func mustRelease(a, b fsm.Group) bool {
	anyVIPStays := slices.ContainsFunc(a.Addrs(), func(addr netip.Addr) bool {
		return slices.Contains(b.Addrs(), addr) && a.InterfaceOf(addr) == b.InterfaceOf(addr)
	})
	return !fsm.SameVIPConfig(a, b) && !(anyVIPStays && core.SameAttachment(&a, &b))
}

func isNewCommand(old, argv []string) bool { return len(argv) > 0 && !slices.Equal(old, argv) }

// serviceHooks returns the group's own hooks, and the cluster-wide ones unless they are notifications.
func serviceHooks(doc *fsm.Document, g fsm.Group) [2]fsm.Hooks {
	if core.AreNotifications(g.Hooks, doc.Hooks) {
		return [2]fsm.Hooks{g.Hooks}
	}
	return [2]fsm.Hooks{g.Hooks, doc.Hooks}
}
