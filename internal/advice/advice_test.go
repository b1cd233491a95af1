package advice

import "testing"

// TestAdapt checks that on a host without systemd, advice does not mention systemd commands.
func TestAdapt(t *testing.T) {
	const text = "correct that; then systemctl start quorate: journalctl -u quorate says more"
	if got := Adapt(text); got != text {
		t.Errorf("with systemd, Adapt(%q) = %q, want it unchanged", text, got)
	}
	defer func() { noSystemdReplacer = nil }()
	DisableSystemd("")
	for input, want := range map[string]string{
		text: "correct that; then start the daemon: the daemon's log says more",
		"restart the daemon with the installed one (systemctl restart quorate)": "restart the daemon with the installed one",

		"run `systemctl start quorate` (`journalctl -u quorate` shows why)": "start the daemon (the daemon's log shows why)",

		"run: systemctl disable --now keepalived && systemctl enable --now quorate": "stop keepalived and start the daemon",

		"run `systemctl restart quorate-witness` on it":              "restart the witness on it",
		"correct the file, then run: systemctl enable --now quorate": "correct the file, then start the daemon",
		"see journalctl -u quorate-witness":                          "see the witness's log",
		"look at systemctl status quorate there":                     "look at the daemon's log there",
	} {
		if got := Adapt(input); got != want {
			t.Errorf("without systemd, Adapt(%q) = %q, want %q", input, got, want)
		}
	}
	DisableSystemd("/var/log/quorate.log")
	if got, want := Adapt("check `systemctl status quorate` on it"), "check /var/log/quorate.log on it"; got != want {
		t.Errorf("with a log file, Adapt() = %q, want %q", got, want)
	}
}
