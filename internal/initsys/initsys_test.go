package initsys

import "testing"

// TestPhrases checks that only a host with systemd is told to use systemd's commands.
func TestPhrases(t *testing.T) {
	withSystemd := host
	defer func() { host = withSystemd }()
	for _, tc := range []struct {
		phrase         func() string
		logFile        string
		systemd, plain string
	}{
		{Daemon.Enable, "", "run `systemctl enable --now quorate`", "start the daemon"},
		{Daemon.Disable, "", "run `systemctl disable --now quorate`", "stop the daemon"},
		{Keepalived.Stop, "", "run `systemctl stop keepalived`", "stop keepalived"},
		{Witness.Restart, "", "run `systemctl restart quorate-witness`", "restart the witness"},
		{Daemon.Log, "", "`journalctl -u quorate`", "the daemon's log"},
		{Daemon.Status, "/var/log/quorate.log", "`systemctl status quorate`", "/var/log/quorate.log"},
		{Witness.Log, "/var/log/quorate.log", "`journalctl -u quorate-witness`", "the witness's log"},
	} {
		host = withSystemd
		if got := tc.phrase(); got != tc.systemd {
			t.Errorf("phrase with systemd = %q, want %q", got, tc.systemd)
		}
		DisableSystemd(tc.logFile)
		if got := tc.phrase(); got != tc.plain {
			t.Errorf("phrase without systemd = %q, want %q", got, tc.plain)
		}
	}
}
