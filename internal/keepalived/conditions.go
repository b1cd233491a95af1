package keepalived

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/fsm"
	"github.com/quorate/quorate/internal/config"
	"github.com/quorate/quorate/internal/config/installed"
	"github.com/quorate/quorate/internal/protocol"
	"github.com/quorate/quorate/internal/util/humanize"
	"github.com/quorate/quorate/internal/util/slicesx"
)

// This file reports the conditions under which keepalived ran a script and that the import cannot
// preserve. docs/maintainers/import.md lists all of them.

// A program is the first word of a script or notify command.
type program struct {
	stmt *statement
	name string
}

// reportScriptConditions reports the differences that concern the imported commands.
func (t *translation) reportScriptConditions(fsys fs.FS, doc fsm.Document) {
	t.reportHookConditions()
	t.reportPriorityArgument(doc)
	t.reportScriptIdioms(fsys, doc)
	for _, n := range t.nodes {
		if len(n.programs) == 0 {
			continue
		}
		n.reportPrograms(fsys)
		n.reportRepeatedScripts()
		n.reportEnvironment(fsys)
		n.report(n.global.scriptSecurity, Changed, "quorate runs an imported script even if another user can modify "+
			"it; `quorate check` and `quorate doctor` warn about such scripts")
	}
}

// reportHookConditions reports, once for the whole import, when and how hooks run.
func (t *translation) reportHookConditions() {
	var all []notifyCommand
	for _, g := range t.groups {
		for _, f := range g.notifiers {
			all = append(all, f.commands...)
		}
	}
	if len(all) == 0 {
		return
	}
	text := "hooks run one at a time and must exit with status 0 within hooks.timeout (%s)"
	if _, ok := findCommand(all, "", "backup"); ok {
		text += ". The backup hook also runs when the owner's daemon stops, with QUORATE_REASON=shutdown"
	}
	if _, ok := findCommand(all, "", "stop"); ok {
		text += fmt.Sprintf(". At a stop, all scripts together get %.0f s", protocol.ExpendableStopTimeout.Seconds())
	}
	t.addFinding(all[0].stmt.pos, Changed, "notify scripts", text, config.FormatDuration(protocol.ImportedHookTimeout))
}

// reportPriorityArgument reports the generic notify commands of instances whose priority depends on
// the node or on a weight, because a hook's arguments are constant.
func (t *translation) reportPriorityArgument(doc fsm.Document) {
	weighted := weightedChecks(doc)
	for _, g := range t.groups {
		// A standalone router has its own file, with its own priority.
		dependsOnNode := !t.isStandalone() && g.origin.hasDifferentPriorities()
		if !dependsOnNode && !g.hasWeights(weighted) {
			continue
		}
		for _, f := range g.notifiers {
			if c, ok := findCommand(f.commands, ""); ok && f.kind == "INSTANCE" {
				t.addFinding(c.stmt.pos, Changed, "notify",
					"the last argument is a constant, not the node's current priority")
			}
		}
	}
}

// findCommand returns the first command for one of the states.
func findCommand(all []notifyCommand, states ...string) (notifyCommand, bool) {
	return slicesx.Find(all, func(c notifyCommand) bool { return slices.Contains(states, c.state) })
}

func (m *mergedInstance) hasDifferentPriorities() bool {
	return slices.ContainsFunc(m.instances, func(in *instance) bool { return in.Priority != m.first().Priority })
}

// reportScriptIdioms reports the differences that matter only to scripts with certain commands.
func (t *translation) reportScriptIdioms(fsys fs.FS, doc fsm.Document) {
	origins := t.scriptOrigins()
	for _, m := range installed.Search(fsys, doc, installed.StartsInBackground) {
		t.report(origins.find(m.Path), Changed, "%s starts a background process, which keeps running, but "+
			"is killed when the daemon stops; start a service with systemctl instead",
			m.Location)
	}
	for _, m := range installed.Search(fsys, fsm.Document{Checks: doc.Checks}, installed.StartsService) {
		if !t.isStandalone() {
			t.report(origins.find(m.Path), Changed, "%s starts a service, which must be safe to repeat: after a "+
				"failure on the owner, all nodes run the script once more", m.Location)
		}
	}
	for _, m := range installed.Search(fsys, fsm.Document{Checks: doc.Checks}, installed.TrapsTermination) {
		t.report(origins.find(m.Path), Changed, "%s sets a trap, which does not run at the timeout: keepalived sends "+
			"SIGTERM, but quorate SIGKILL; to get SIGTERM, run the script under timeout(1) with a shorter limit",
			m.Location)
	}
}

// reportPrograms reports scripts that the kernel cannot execute, and those with a relative path.
func (n *node) reportPrograms(fsys fs.FS) {
	defects := map[string]string{} // by path, because thousands of commands can share a script
	for _, p := range n.programs {
		if !path.IsAbs(p.name) {
			if strings.Contains(p.name, "/") {
				n.report(p.stmt, Changed, "the path is relative to keepalived's working directory, but quorate runs "+
					"programs in /; use an absolute path")
			}
			continue
		}
		defect, known := defects[p.name]
		if !known {
			defect = describeDefect(fsys, p.name)
			defects[p.name] = defect
		}
		if defect != "" {
			n.report(p.stmt, Decision, defect)
		}
	}
}

// describeDefect returns the finding for a script that the kernel cannot execute, and otherwise "".
// If keepalived is built with libmagic, it passes a script without a #! line to the shell (see
// check_script_secure in its lib/notify.c).
func describeDefect(fsys fs.FS, name string) string {
	switch d := installed.FindScriptDefect(fsys, name); {
	case d.RunsInShell:
		return d.Text + ", so quorate runs it with /bin/sh. keepalived builds differ: those with libmagic, as on " +
			"RHEL 9 and Fedora, use the shell too, but Debian 12's cannot run such a script and counts that as " +
			"success. Test the script, and " + d.Hint
	case d.Text != "":
		return d.Text + ", so it fails on every node under quorate, whereas keepalived 2.2.7 counts a script that it " +
			"cannot run as a success. Fix and test the script: " + d.Hint
	}
	return ""
}

// reportRepeatedScripts reports the scripts that became several health checks.
func (n *node) reportRepeatedScripts() {
	for _, tr := range n.trackers {
		if weights := len(tr.weights); weights > 1 && tr.check.Command != nil {
			n.report(tr.stmt, Changed, "tracked with %d different weights, so quorate runs it as that many health "+
				"checks, which can overlap; use one weight if the script must run only once per interval", weights)
		}
	}
}

// environmentFiles are the files from which keepalived's packaged systemd units read variables.
var environmentFiles = []string{"etc/default/keepalived", "etc/sysconfig/keepalived"}

var assignment = regexp.MustCompile(`(?m)^[ \t]*(\w+)=`)

// reportEnvironment reports the variables that scripts inherited from keepalived's systemd unit.
func (n *node) reportEnvironment(fsys fs.FS) {
	for _, file := range environmentFiles {
		text, _ := fs.ReadFile(fsys, file) // a host has at most one of the files
		var names []string
		for _, m := range assignment.FindAllSubmatch(text, -1) {
			if name := string(m[1]); name != "DAEMON_ARGS" && name != "KEEPALIVED_OPTIONS" {
				names = append(names, name)
			}
		}
		if len(names) > 0 {
			n.addFinding(filePos{File: "/" + file}, Changed, "environment", "scripts no longer inherit %s; add "+
				"EnvironmentFile=/%s with `systemctl edit quorate`", humanize.JoinTruncated(names), file)
		}
	}
}
