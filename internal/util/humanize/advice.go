package humanize

import "strings"

// noSystemdReplacer rewrites systemd commands in advice. It is nil on hosts that run systemd.
var noSystemdReplacer *strings.Replacer

// DisableSystemdAdvice makes AdaptAdvice remove or reword systemd commands from now on, for example
// in a container.
func DisableSystemdAdvice() {
	const log = "the daemon's log"
	noSystemdReplacer = strings.NewReplacer(
		" (systemctl start quorate)", "", " (systemctl restart quorate)", "", " (systemctl stop quorate)", "", " (systemctl disable --now quorate)", "",
		"journalctl -u quorate-witness", "the witness's log", // before its prefix, which names the daemon's unit
		"systemctl enable --now quorate", "start the daemon", "systemctl start quorate", "start the daemon",
		"systemctl restart quorate", "restart the daemon", "systemctl status quorate", log, "journalctl -u quorate", log)
}

// AdaptAdvice returns text with its suggested commands adapted to this host. The text is unchanged
// unless DisableSystemdAdvice has been called.
func AdaptAdvice(text string) string {
	if noSystemdReplacer == nil {
		return text
	}
	return noSystemdReplacer.Replace(text)
}
