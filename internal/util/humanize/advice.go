package humanize

import "strings"

// elsewhere has other words for commands of systemd. It is nil where systemd runs.
var elsewhere *strings.Replacer

// WithoutSystemd has Advice name no command of systemd from now on, as in a container.
func WithoutSystemd() {
	const log = "the daemon's log"
	elsewhere = strings.NewReplacer(
		" (systemctl start quorate)", "", " (systemctl restart quorate)", "", " (systemctl stop quorate)", "", " (systemctl disable --now quorate)", "",
		"systemctl enable --now quorate", "start the daemon", "systemctl start quorate", "start the daemon",
		"systemctl restart quorate", "restart the daemon", "systemctl status quorate", log, "journalctl -u quorate", log)
}

// Advice returns a text with commands that can be typed on this host.
func Advice(text string) string {
	if elsewhere == nil {
		return text
	}
	return elsewhere.Replace(text)
}
