package readme

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/tests/testutil/must"
)

// shutDown begins a reboot of the hosts, and returns when all are off.
func (s *site) shutDown(t *testing.T, names ...string) {
	t.Helper()
	began := time.Now()
	for _, name := range names {
		must.Do(t, s.hosts[name].systemd.BeginReboot())
	}
	for _, name := range names {
		must.Do(t, s.hosts[name].systemd.WaitOff())
	}
	t.Logf("%v shut down in %v", names, time.Since(began))
}

// powerOn completes the reboot of the hosts.
func (s *site) powerOn(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		must.Do(t, s.hosts[name].systemd.PowerOn())
	}
	for _, name := range names {
		must.Do(t, s.hosts[name].systemd.WaitBooted(t.Context()))
	}
}

// boot is like powerOn, but also waits until the cluster has recovered.
func (s *site) boot(t *testing.T, names ...string) {
	t.Helper()
	s.powerOn(t, names...)
	s.waitForPair(t)
}

// rebootOwner makes n1 the owner and reboots it. The client must be served throughout.
func (s *site) rebootOwner(t *testing.T, client *webClient) {
	t.Helper()
	s.makeOwner(t, "n1")
	s.shutDown(t, "n1")
	client.check(t, "the shutdown of the owner")
	s.boot(t, "n1")
	client.check(t, "the boot of the previous owner")
}

// TestRestartsAndReboots restarts the network, the firewall and the hosts of an imported pair.
func TestRestartsAndReboots(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.run(t, "all", "systemctl enable --now nftables")
	s.orderAfterService(t)
	s.importPair(t, "logger $3")
	client := s.startClient(t)

	s.run(t, "all", "systemctl restart systemd-networkd && /usr/lib/systemd/systemd-networkd-wait-online")
	s.waitForPair(t)
	client.check(t, "the restart of systemd-networkd")

	s.run(t, "all", "systemctl restart nftables") // flushes the whole ruleset
	for _, name := range notN3 {
		s.hosts[name].await(t, "nft list tables | grep quorate-")
	}
	client.check(t, "the restart of nftables")

	s.rebootOwner(t, client)

	s.shutDown(t, allHosts...)
	s.boot(t, allHosts...)
	if _, refused := client.awaitService(t, "the reboot of all hosts"); refused > 0 {
		t.Errorf("the reboot of all hosts refused %d connections, want none", refused)
	}
	s.waitHealthy(t, 3)
}

// TestRebootWithImportedScript reboots an owner whose notify script calls systemctl, which hangs or fails
// while the host shuts down. A hook that was added after the import must still get all its time.
func TestRebootWithImportedScript(t *testing.T) {
	const ifHostStops = `[ "$(systemctl is-system-running)" != stopping ] || `
	for name, tt := range map[string]struct{ command, wantLog string }{
		"hangs": {ifHostStops + "systemctl stop haproxy", "hook was cut short"},
		"fails": {"systemctl reload haproxy", "hook failed"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 3)
			s.install(t)
			s.orderAfterService(t)
			s.importPair(t, tt.command)
			// After the script that hangs, this hook must still run to its end.
			s.writeScript(t, "added", ifHostStops+"{ sleep 7 && touch /root/finished; }")
			for _, name := range notN3 {
				s.run(t, name, "echo 'hooks: {backup: [/usr/local/bin/added]}' >>"+configFile)
			}
			s.run(t, "n1", "quorate apply "+configFile)

			s.rebootOwner(t, s.startClient(t))
			s.run(t, "n1", "test -e /root/finished")
			journal := s.hosts["n1"].mustRun(t, "journalctl -o cat --boot=-1 -u quorate")
			for _, want := range []string{tt.wantLog, "Deactivated successfully"} {
				if !strings.Contains(journal, want) {
					t.Errorf("the journal of the shutdown lacks %q", want)
				}
			}
			if events := s.hosts["n2"].mustRun(t, "quorate events --json"); strings.Contains(events, "hook-failed") {
				t.Error("the history lists a failed hook, want the failure only in the journal")
			}
		})
	}
}

// TestRebootWaitsForService uses the hooks and the ordering of hooks.md. At a reboot of the owner, the
// next owner must wait until the service has stopped, but not for the hook's timeout.
func TestRebootWaitsForService(t *testing.T) {
	s := newSite(t, 3)
	s.install(t)
	s.follow(t, "tutorial.md", "1. Set up HAProxy")
	s.run(t, "all", "systemctl stop haproxy")
	for _, h := range s.hosts {
		h.writeFile(t, "/etc/systemd/system/haproxy.service.d/slow.conf",
			"[Service]\nExecStartPre=touch /root/started\nExecStop=sleep 2\nExecStopPost=touch /root/stopped\n")
	}
	s.orderAfterService(t)
	s.follow(t, "witness.md", "Set up a shared witness")
	hooks := firstCodeBlock(t, "hooks.md", "Start a service before its VIP")
	hooks = strings.NewReplacer("app.service", "haproxy.service", "app:", "web:").Replace(hooks)
	n1 := s.hosts["n1"]
	n1.writeStepFile(t, step{path: configFile, content: strings.ReplaceAll(hooks, "--job-mode=ignore-dependencies,", "")})
	n1.mustRun(t, "quorate check | grep After=haproxy.service")
	for _, name := range notN3 {
		s.hosts[name].writeStepFile(t, step{path: configFile, content: hooks})
	}
	n1.mustRun(t, "! quorate check | grep After=")
	s.makeOwner(t, "n2")
	s.run(t, "n1", "quorate apply "+configFile)
	s.makeOwner(t, "n1") // starts the service

	s.rebootOwner(t, s.startClient(t))
	// The hosts share one clock, and these times sort as text.
	stopped := n1.mustRun(t, "stat -c %y /root/stopped")
	started := s.hosts["n2"].mustRun(t, "stat -c %y /root/started")
	if started < stopped {
		t.Errorf("the service started on n2 at %q, want it after the stop on n1 at %q", started, stopped)
	}
}
