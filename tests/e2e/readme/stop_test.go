package readme

import (
	"strings"
	"testing"
	"time"
)

// freezeDaemon moves the daemon into a frozen control group. Unlike SIGSTOP, systemd cannot undo that.
const freezeDaemon = `mkdir -p /sys/fs/cgroup/frozen && echo 1 >/sys/fs/cgroup/frozen/cgroup.freeze && ` +
	`systemctl show -P MainPID quorate >/sys/fs/cgroup/frozen/cgroup.procs`

// newPairWithSlowStop returns an imported pair whose owner n1 has a further backup hook, which takes 25 s while
// the file /root/slow exists.
func newPairWithSlowStop(t *testing.T) (s *site, n1 *host) {
	s = newSite(t, 3)
	s.install(t)
	s.importPair(t, "logger $3")
	s.writeScript(t, "added", "[ ! -e /root/slow ] || { rm /root/slow && sleep 25 && touch /root/finished; }")
	for _, name := range notN3 {
		s.run(t, name, "echo 'hooks: {backup: [/usr/local/bin/added], timeout: 1m}' >>"+configFile)
	}
	s.run(t, "n1", "quorate apply "+configFile)
	s.makeOwner(t, "n1")
	return s, s.hosts["n1"]
}

// A package script may run `systemctl daemon-reload` at any time, which makes systemd forget the extensions of a
// timeout.
func TestSlowStopSurvivesDaemonReload(t *testing.T) {
	_, n1 := newPairWithSlowStop(t)
	n1.mustRun(t, "touch /root/slow && systemctl stop --no-block quorate")
	n1.await(t, "quorate status | grep 'waits for the backup hook of .*added'")
	time.Sleep(18 * time.Second) // longer than the time that the daemon asks for at once
	n1.mustRun(t, "systemctl daemon-reload && systemctl stop quorate")
	n1.mustRun(t, "test -e /root/finished && ! systemctl is-failed quorate")
	n1.mustRun(t, "journalctl -o cat -u quorate | grep 'the stop is waiting for a hook.*added'")
}

func TestFrozenDaemonIsKilledAtStop(t *testing.T) {
	for name, command := range map[string]string{
		"before": freezeDaemon + " && systemctl stop --no-block quorate",
		"during": "touch /root/slow && systemctl stop --no-block quorate && sleep 3 && " + freezeDaemon,
	} {
		t.Run(name, func(t *testing.T) {
			_, n1 := newPairWithSlowStop(t)
			n1.mustRun(t, "nft list tables | grep quorate-")
			n1.mustRun(t, command+" && systemctl daemon-reload") // which disarms the watchdog once more
			n1.mustRun(t, "timeout 30 systemctl stop quorate")
			n1.mustRun(t, "systemctl show -P ExecMainStatus quorate | grep -x 9")
			n1.mustRun(t, "! nft list tables | grep quorate-") // only `quorate release` removes the fence
		})
	}
}

// TestRestartWithImportedScript follows the advice to add After=, although the imported script stops that service.
func TestRestartWithImportedScript(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.orderAfterService(t)
	s.importPair(t, `[ ! -e /root/armed ] || { rm /root/armed; systemctl reload haproxy; }
[ ! -e /root/armed-$3 ] || systemctl stop haproxy`)
	s.makeOwner(t, "n1")
	n1 := s.hosts["n1"]
	n1.mustRun(t, "touch /root/armed && timeout 30 systemctl restart quorate")
	n1.mustRun(t, "journalctl -o cat -u quorate | grep 'hook was cut short'")
	s.hosts["n2"].await(t, "quorate events | grep 'backup hook failed on n1.*cut short'")

	// The same deadlock ends the stop hook, but systemd still stops the service afterwards.
	n1.mustRun(t, "touch /root/armed-STOP && timeout 30 systemctl stop quorate")
	n1.mustRun(t, "journalctl -o cat -u quorate | grep 'hook was cut short.*state=stop'")
	n1.await(t, "systemctl show -P ActiveState haproxy | grep -x inactive")
}

func TestDisabledUnitsAreReported(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.importPair(t, "logger $3")
	for _, tt := range []struct{ host, change, undo, viewer, want string }{
		{"n2", "disable quorate", "enable quorate", "n1", "systemctl enable --now quorate`"},
		{"n2", "enable keepalived", "disable keepalived", "n1", "keepalived will start after a reboot"},
		{"n3", "disable quorate-witness", "enable quorate-witness", "n3", "systemctl enable --now quorate-witness`"},
	} {
		command := map[string]string{"n1": "quorate doctor", "n3": "quorate status"}[tt.viewer]
		isReported := func() bool {
			out, _ := s.hosts[tt.viewer].run(command) // the exit code reflects the verdict
			return strings.Contains(out, tt.want)
		}
		before := isReported()
		s.run(t, tt.host, "systemctl "+tt.change)
		if after := isReported(); before || !after {
			t.Errorf("`%s` says %q: %t before and %t after `systemctl %s` on %s, want only after",
				command, tt.want, before, after, tt.change, tt.host)
		}
		s.run(t, tt.host, "systemctl "+tt.undo)
	}
}
