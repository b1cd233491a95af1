// Package advice adapts the commands that quorate suggests to the host: without systemd, as in a
// container, it rewords systemctl and journalctl commands.
package advice

import (
	"cmp"
	"strings"
)

// noSystemdReplacer rewrites systemd commands in advice. It is nil on hosts that run systemd.
var noSystemdReplacer *strings.Replacer

// DisableSystemd makes Adapt remove or reword systemd commands from now on, for example
// in a container. logFile is the path of the daemon's log, or "" if it is unknown.
func DisableSystemd(logFile string) {
	const takeOver = "systemctl disable --now keepalived && systemctl enable --now quorate"
	const takeOverPlain = "stop keepalived and start the daemon"
	pairs := []string{"run: " + takeOver, takeOverPlain, takeOver, takeOverPlain,
		"systemctl stop keepalived, then", "stop keepalived, then"}
	for _, verb := range []string{"start", "restart", "stop", "disable --now"} {
		pairs = append(pairs, " (systemctl "+verb+" quorate)", "")
	}
	// The witness comes first, because the daemon's unit name is a prefix of its own.
	for _, u := range []struct{ unit, name, log string }{
		{"quorate-witness", "the witness", "the witness's log"},
		{"quorate", "the daemon", cmp.Or(logFile, "the daemon's log")},
	} {
		for _, c := range []struct{ command, plain string }{
			{"systemctl enable --now ", "start " + u.name},
			{"systemctl start ", "start " + u.name},
			{"systemctl restart ", "restart " + u.name},
			{"systemctl status ", u.log},
			{"journalctl -u ", u.log},
		} {
			// The replacement is not a command, so "run" and the backquotes go too.
			command := c.command + u.unit
			pairs = append(pairs, "run `"+command+"`", c.plain, "run: "+command, c.plain, "`"+command+"`", c.plain,
				command, c.plain)
		}
	}
	noSystemdReplacer = strings.NewReplacer(pairs...)
}

// Adapt returns text with its suggested commands adapted to this host. The text is unchanged
// unless DisableSystemd has been called.
func Adapt(text string) string {
	if noSystemdReplacer == nil {
		return text
	}
	return noSystemdReplacer.Replace(text)
}
