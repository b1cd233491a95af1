package config

import "github.com/quorate/quorate/fsm"

// stopHookWarnings warns if a before_active hook starts a service that no backup hook stops. The next
// owner would take the missing hook for a success. A cluster-wide backup hook does not count for a
// group's own before_active hook, because it is usually only a notification.
func stopHookWarnings(doc *fsm.Document, g *fsm.Group) []Problem {
	stoppedClusterWide := len(g.Hooks.BeforeActive) == 0 && len(doc.Hooks.Backup) > 0
	if !doc.HasBeforeActive(g) || len(g.Hooks.Backup) > 0 || stoppedClusterWide {
		return nil
	}
	return []Problem{{
		Path: "vips." + g.Name,
		Text: "has a before_active hook but no backup hook, so the service keeps running on a node that has lost " +
			"the group",
		Hint: "set hooks.backup to a program that stops the service",
	}}
}
