package readme

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/tests/testutil/manual"
)

// writeKeepalivedConfs installs the keepalived.conf of n1 and n2.
func (s *site) writeKeepalivedConfs(t *testing.T, conf func(n int) string) {
	t.Helper()
	for i, name := range notN3 {
		s.hosts[name].writeFile(t, "/etc/keepalived/keepalived.conf", conf(i+1))
	}
}

// pairKeepalivedConf returns the keepalived.conf of one of two load balancers.
func pairKeepalivedConf(n int) string {
	return fmt.Sprintf(`global_defs {
	script_user root
}
vrrp_script alive {
	script /usr/local/bin/alive
	interval 2
}
vrrp_instance web {
	interface eth0
	virtual_router_id 51
	priority %d
	nopreempt
	virtual_ipaddress {
		10.0.0.200/24
	}
	track_script {
		alive
	}
	notify /usr/local/bin/notify
}
`, 200-50*n)
}

// writeScript installs a shell script in /usr/local/bin on all hosts.
func (s *site) writeScript(t *testing.T, name, body string) {
	t.Helper()
	for _, h := range s.hosts {
		h.writeFile(t, "/usr/local/bin/"+name, "#!/bin/sh\n"+body+"\n")
		h.mustRun(t, "chmod +x /usr/local/bin/"+name)
	}
}

// preparePair sets up HAProxy, and keepalived with the given notify script, but does not start keepalived.
func (s *site) preparePair(t *testing.T, notifyScript string) {
	t.Helper()
	s.follow(t, "tutorial.md", "1. Set up HAProxy")
	s.run(t, "all", "systemctl enable haproxy")
	s.writeScript(t, "alive", "killall -0 haproxy")
	s.writeScript(t, "notify", notifyScript)
	s.writeKeepalivedConfs(t, pairKeepalivedConf)
}

// migratePair follows the migration guide, which makes n3 the shared witness.
func (s *site) migratePair(t *testing.T) {
	t.Helper()
	for _, section := range []string{importSection, joinSection, cutOverSection} {
		s.follow(t, "migrate.md", section)
	}
	s.waitForPair(t)
}

// migratePairWithoutToken is like migratePair, but copies the key and imports on each host. It
// ignores the output of the cutover, so the hosts may run the last release.
func (s *site) migratePairWithoutToken(t *testing.T) {
	t.Helper()
	s.follow(t, "migrate.md", importSection)
	s.run(t, "n1", "quorate keygen --out /etc/quorate/cluster.key && scp -p /etc/quorate/cluster.key n2:/etc/quorate/")
	s.run(t, "n2", "scp -r n1:/etc/keepalived . && quorate import n1=keepalived/keepalived.conf "+
		"n2=/etc/keepalived/keepalived.conf --peers n1=10.0.0.1,n2=10.0.0.2 --witness WITNESS_TOKEN --node n2 > "+configFile)
	for _, st := range readSteps(t, "migrate.md", cutOverSection) {
		s.run(t, st.host, st.command) // the output differs between releases
	}
	s.waitForPair(t)
}

// importPair creates the most common installation: two hosts with HAProxy and the scripts of their
// keepalived, and a shared witness.
func (s *site) importPair(t *testing.T, notifyScript string) {
	t.Helper()
	s.preparePair(t, notifyScript)
	s.migratePair(t)
}

// waitForPair waits until both n1 and n2 report that either may fail.
func (s *site) waitForPair(t *testing.T) {
	t.Helper()
	for _, name := range notN3 {
		s.run(t, name, "quorate status --wait 2m")
	}
}

// orderAfterService installs the drop-in that hooks.md recommends for clean reboots.
func (s *site) orderAfterService(t *testing.T) {
	t.Helper()
	for _, h := range s.hosts {
		h.writeFile(t, dropInDir+"/override.conf", firstCodeBlock(t, "hooks.md", "Reboots and systemd"))
		h.mustRun(t, "systemctl daemon-reload")
	}
}

func firstCodeBlock(t *testing.T, page, title string) string {
	t.Helper()
	return manual.Page{Text: readSection(t, page, title)}.Code()[0].Text
}
