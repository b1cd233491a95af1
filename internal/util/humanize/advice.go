package humanize

import "strings"

// noSystemdReplacer rewrites systemd commands in advice. It is nil on hosts that run systemd.
var noSystemdReplacer *strings.Replacer

// DisableSystemdAdvice makes AdaptAdvice remove or reword systemd commands from now on, for example
// in a container.
func DisableSystemdAdvice() {
	var pairs []string
	for _, verb := range []string{"start", "restart", "stop", "disable --now"} {
		pairs = append(pairs, " (systemctl "+verb+" quorate)", "")
	}
	// The witness comes first, because the daemon's unit name is a prefix of its own.
	for _, u := range []struct{ unit, name string }{{"quorate-witness", "the witness"}, {"quorate", "the daemon"}} {
		for _, c := range []struct{ command, plain string }{
			{"systemctl enable --now ", "start " + u.name},
			{"systemctl start ", "start " + u.name},
			{"systemctl restart ", "restart " + u.name},
			{"systemctl status ", u.name + "'s log"},
			{"journalctl -u ", u.name + "'s log"},
		} {
			// The replacement is not a command, so "run" and the backquotes go too.
			command := c.command + u.unit
			pairs = append(pairs, "run `"+command+"`", c.plain, "`"+command+"`", c.plain, command, c.plain)
		}
	}
	noSystemdReplacer = strings.NewReplacer(pairs...)
}

// AdaptAdvice returns text with its suggested commands adapted to this host. The text is unchanged
// unless DisableSystemdAdvice has been called.
func AdaptAdvice(text string) string {
	if noSystemdReplacer == nil {
		return text
	}
	return noSystemdReplacer.Replace(text)
}
