package humanize

import "strings"

// elsewhere has other words for commands of systemd. It is nil where systemd runs.
var noSystemdReplacer *strings.Replacer

// WithoutSystemd has Advice name no command of systemd from now on, as in a container.
func DisableSystemdAdvice() {
	const log = "the daemon's log"
	noSystemdReplacer = strings.NewReplacer(
		" (systemctl start quorate)", "", " (systemctl restart quorate)", "", " (systemctl stop quorate)", "", " (systemctl disable --now quorate)", "",
		"systemctl enable --now quorate", "start the daemon", "systemctl start quorate", "start the daemon",
		"systemctl restart quorate", "restart the daemon", "systemctl status quorate", log, "journalctl -u quorate", log)
}

// Advice returns a text with commands that can be typed on this host.
func AdaptAdvice(text string) string {
	if noSystemdReplacer == nil {
		return text
	}
	return noSystemdReplacer.Replace(text)
}
