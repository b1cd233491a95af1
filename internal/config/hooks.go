package config

import "github.com/quorate/quorate/fsm"

// stopHookWarnings warns if a before_active hook starts a service that no backup hook stops. The next
// owner would take the missing hook for a success.
func stopHookWarnings(doc *fsm.Document, g *fsm.Group) []Problem {
	if !doc.HasBeforeActive(g) || len(g.Hooks.Backup)+len(doc.Hooks.Backup) > 0 {
		return nil
	}
	return []Problem{{
		Path: "vips." + g.Name,
		Text: "has a before_active hook but no backup hook, so the service keeps running on a node that has lost " +
			"the group",
		Hint: "set hooks.backup to a program that stops the service",
	}}
}
