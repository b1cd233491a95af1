package config

import (
	"github.com/quorate/quorate/fsm"
	"strings"
)

// stopHookWarnings warns if a before_active hook starts a service that one of the stop hooks does not
// stop. The next owner would take the missing hook for a success.
func stopHookWarnings(doc *fsm.Document, g *fsm.Group) []Problem {
	var missing []string
	if len(g.Hooks.Backup)+len(doc.Hooks.Backup) == 0 {
		missing = append(missing, "backup")
	}
	if len(g.Hooks.Fault)+len(doc.Hooks.Fault) == 0 {
		missing = append(missing, "fault")
	}
	if len(missing) == 0 || !doc.HasBeforeActive(g) {
		return nil
	}
	path := "vips." + g.Name
	if len(g.Hooks.BeforeActive) > 0 {
		path += ".hooks.before_active"
	}
	return []Problem{{
		Path: path,
		Text: "the group has a before_active hook but no " + strings.Join(missing, " or ") +
			" hook, so the service may keep running on a node that has lost the group",
		Hint: "set both backup and fault to a program that stops the service",
	}}
}
